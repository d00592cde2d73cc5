package main

import (
	"fmt"
	"maps"
	"slices"
	"strings"
)

// bareDir is where scripts/test/bare.sh leaves the results of `make test`, beside those of the rows.
const bareDir = "bare"

// skippedIn returns the filter and the packages with which `go test` runs the tests that no stage in dir has run. For a
// skipped subtest, the filter selects its top-level test.
func skippedIn(dir string) ([]string, error) {
	stages, err := load(dir)
	if err != nil {
		return nil, err
	}
	_, skipped := outcomes(stages)
	if len(skipped) == 0 {
		return nil, fmt.Errorf("the stages in %s have skipped no test", dir)
	}

	packages, tests := map[string]bool{}, map[string]bool{}
	for name := range skipped {
		pkg, test, _ := strings.Cut(name, " ")
		test, _, _ = strings.Cut(test, "/")
		packages["./"+pkg], tests[test] = true, true
	}

	filter := fmt.Sprintf("-run=^(%s)$", strings.Join(slices.Sorted(maps.Keys(tests)), "|"))
	return append([]string{filter}, slices.Sorted(maps.Keys(packages))...), nil
}
