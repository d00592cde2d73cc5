package main

import (
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
)

// printSkipped prints the filter and the packages with which `go test` runs the tests that no stage in dir has run. For
// a skipped subtest, the filter selects its top-level test.
func printSkipped(dir string, out io.Writer) error {
	stages, err := load(dir)
	if err != nil {
		return err
	}
	_, skipped := outcomes(stages)
	if len(skipped) == 0 {
		return fmt.Errorf("the stages in %s have skipped no test", dir)
	}
	packages, tests := map[string]bool{}, map[string]bool{}
	for name := range skipped {
		pkg, test, _ := strings.Cut(name, " ")
		test, _, _ = strings.Cut(test, "/")
		packages["./"+pkg], tests[test] = true, true
	}
	fmt.Fprintf(out, "-run=^(%s)$\n", strings.Join(slices.Sorted(maps.Keys(tests)), "|"))
	fmt.Fprintln(out, strings.Join(slices.Sorted(maps.Keys(packages)), "\n"))
	return nil
}
