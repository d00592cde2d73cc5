package main

import (
	"cmp"
	"fmt"
	"io"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/meshswarm/meshswarm/internal/jsonfile"
)

// slowest is how many of the slowest tests the report lists.
const slowest = 10

// report prints the results of all stages in dir, and returns errFailed if anything has failed. With strict, that
// includes a test that never ran.
func report(dir string, strict bool, out io.Writer) error {
	stages, err := load(dir)
	if err != nil {
		return err
	}
	printTimes(out, stages)
	passed, skipped := outcomes(stages)
	var failures, lines []string
	for _, s := range stages {
		failures = append(failures, s.failures(dir)...)
	}
	for _, name := range slices.Sorted(maps.Keys(skipped)) {
		lines = append(lines, name+": "+skipped[name])
	}
	if strict {
		for _, line := range lines {
			failures = append(failures, "no stage ran "+line)
		}
		lines = nil
	}
	printList(out, "Skipped", lines)
	printList(out, "Failures", failures)
	fmt.Fprintf(out, "\n%d passed, %d failed, %d skipped\n", passed, len(failures), len(lines))
	if len(failures) > 0 {
		return errFailed
	}
	return nil
}

// load returns the stages in the order in which they began.
func load(dir string) ([]stage, error) {
	files, _ := filepath.Glob(filepath.Join(dir, "*.json")) // the pattern is right
	if len(files) == 0 {
		return nil, fmt.Errorf("%s has no results", dir)
	}
	stages := make([]stage, len(files))
	for i, file := range files {
		if err := jsonfile.Read(file, &stages[i]); err != nil {
			return nil, fmt.Errorf("read %s: %w", file, err)
		}
	}
	slices.SortFunc(stages, func(a, b stage) int { return a.Began.Compare(b.Began) })
	return stages, nil
}

// outcomes counts the tests that passed, and returns those that ran in no stage, with their reasons.
func outcomes(stages []stage) (passed int, skipped map[string]string) {
	skipped, ran := map[string]string{}, map[string]bool{}
	for _, s := range stages {
		for _, r := range s.Results {
			if r.Outcome == pass {
				passed++
			}
			if r.Outcome == skip {
				skipped[r.name()] = r.Reason
			} else {
				ran[r.name()] = true
			}
		}
	}
	maps.DeleteFunc(skipped, func(name, _ string) bool { return ran[name] })
	return passed, skipped
}

// failures returns a line for each failure of the stage. A test whose subtest has failed is not listed, too.
func (s stage) failures(dir string) (lines []string) {
	failed := slices.DeleteFunc(slices.Clone(s.Results), func(r result) bool { return r.Outcome != fail })
	for _, r := range failed {
		below := func(sub result) bool { return sub.Package == r.Package && strings.HasPrefix(sub.Test, r.Test+"/") }
		if !slices.ContainsFunc(failed, below) {
			lines = append(lines, fmt.Sprintf("%s (%s)%s", r.name(), logOf(dir, s.Name), r.Reason))
		}
	}
	switch {
	case !s.Ended:
		lines = append(lines, fmt.Sprintf("stage %s was interrupted (%s)", s.Name, logOf(dir, s.Name)))
	case s.Code != 0 && len(lines) == 0:
		lines = append(lines, fmt.Sprintf("stage %s ended with %d (%s)", s.Name, s.Code, logOf(dir, s.Name)))
	}
	return lines
}

func printTimes(out io.Writer, stages []stage) {
	var times, tests []string
	var all []result
	var total time.Duration
	for _, s := range stages {
		total = max(total, s.Began.Add(s.Took).Sub(stages[0].Began))
		times = append(times, fmt.Sprintf("%7v  %s", s.Took.Round(time.Second), s.Name))
		for _, r := range s.Results {
			if r.Test != "" && !strings.Contains(r.Test, "/") {
				r.Test += " (" + s.Name + ")"
				all = append(all, r)
			}
		}
	}
	slices.SortStableFunc(all, func(a, b result) int { return cmp.Compare(b.Took, a.Took) })
	for _, r := range all[:min(len(all), slowest)] {
		tests = append(tests, fmt.Sprintf("%7v  %s", r.Took.Round(time.Second), r.name()))
	}
	printList(out, "Slowest tests", tests)
	printList(out, "Stages", append(times, fmt.Sprintf("%7v  in all", total.Round(time.Second))))
}

func printList(out io.Writer, title string, lines []string) {
	if len(lines) > 0 {
		fmt.Fprintf(out, "\n%s:\n  %s\n", title, strings.Join(lines, "\n  "))
	}
}
