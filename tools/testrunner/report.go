package main

import (
	"bytes"
	"cmp"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/meshswarm/meshswarm/internal/jsonfile"
)

const (
	// slowest is how many of the slowest tests the details list.
	slowest = 30
	// listed is how many failures or warnings the summary lists, and width how long their lines are.
	listed, width = 5, 117
	// notInCI is the reason that skiptest.NotInCI gives.
	notInCI = "not in CI: make test-all runs it"
)

// excuse reports whether a test may have been skipped for this reason in all stages.
type excuse func(reason string) bool

func anyReason(string) bool        { return true }
func noReason(string) bool         { return false }
func leftToAll(reason string) bool { return reason == notInCI }

// report summarizes all stages in dir.
func report(dir string, out io.Writer) error {
	stages, err := load(dir)
	if err != nil {
		return err
	}
	return summarize(dir, stages, anyReason, out)
}

// summarize prints an outline of each failure, and then a short summary. The details go into a file. It returns
// errFailed if anything has failed, or if a test never ran and is not excused.
func summarize(dir string, stages []stage, isExcused excuse, out io.Writer) error {
	passed, reasons := outcomes(stages)
	var failures, flaky, warnings, skipped []string
	for _, s := range stages {
		failures = append(failures, s.failures(dir)...)
		warnings = append(warnings, s.Warnings...)
		if s.passed() {
			flaky = append(flaky, s.failedBefore...)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(reasons)) {
		line := name + ": " + reasons[name]
		if isExcused(reasons[name]) {
			skipped = append(skipped, line)
		} else {
			failures = append(failures, "no row ran "+line)
		}
	}
	var details bytes.Buffer
	printList(&details, "Failures", failures)
	fmt.Fprint(out, details.String())
	printList(&details, "Flaky", flaky)
	printList(&details, "Warnings", warnings)
	printList(&details, "Skipped", skipped)
	printList(&details, "Slowest tests", slowestTests(stages))
	printList(&details, "Processor time", costliestPackages(stages))
	path := filepath.Join(dir, "details.txt")
	if err := os.WriteFile(path, details.Bytes(), 0o644); err != nil {
		return err
	}

	printList(out, "Stages", stageLines(stages))
	printList(out, "Warnings", shorten(warnings))
	printList(out, "Flaky", shorten(flaky))
	printList(out, "Failed", shorten(failures))
	fmt.Fprintf(out, "\n%d passed, %d failed, %d skipped. Details: %s\n", passed, len(failures), len(skipped), path)
	if len(failures) > 0 {
		return errFailed
	}
	return nil
}

// shorten returns the beginnings of the first few entries.
func shorten(entries []string) (lines []string) {
	for i, entry := range entries {
		if i == listed-1 && len(entries) > listed {
			return append(lines, fmt.Sprintf("and %d more", len(entries)-i))
		}
		line, _, _ := strings.Cut(entry, "\n")
		lines = append(lines, fmt.Sprintf("%.*s", width, line))
	}
	return lines
}

// load returns the stages in the order in which they began.
func load(dir string) ([]stage, error) {
	files := resultFiles(dir)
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

// failures returns a line for each failure of the stage. If a subtest has failed, its parent test is left out.
func (s stage) failures(dir string) (lines []string) {
	failed := slices.DeleteFunc(slices.Clone(s.Results), func(r result) bool { return r.Outcome != fail })
	for _, r := range failed {
		below := func(sub result) bool { return sub.Package == r.Package && strings.HasPrefix(sub.Test, r.Test+"/") }
		if !slices.ContainsFunc(failed, below) {
			lines = append(lines, fmt.Sprintf("%s (%s)%s", r.name(), logOf(dir, s.Name), r.Reason))
		}
	}
	switch {
	case s.isMissing:
		lines = append(lines, fmt.Sprintf("stage %s has not run", s.Name))
	case !s.Ended:
		lines = append(lines, fmt.Sprintf("stage %s was interrupted (%s)", s.Name, logOf(dir, s.Name)))
	case s.Code != 0 && len(lines) == 0:
		lines = append(lines, fmt.Sprintf("stage %s ended with %d (%s)", s.Name, s.Code, logOf(dir, s.Name)))
	}
	return lines
}

// verdict says how the stage has ended, and on which commit.
func (s stage) verdict() string {
	text := "failed"
	switch {
	case s.isMissing:
		text = "not run"
	case !s.Ended:
		text = "interrupted"
	case s.passed() && len(s.failedBefore) > 0:
		text = "flaky: passed only when repeated"
	case s.passed():
		text = "passed"
	}
	if s.Commit != "" {
		text += " on " + s.Commit
	}
	if s.isEarlier {
		text += ", in an earlier run"
	}
	return text
}

// stageLines returns a line for each stage, and one with the duration of this run.
func stageLines(stages []stage) (lines []string) {
	var times []time.Time
	for _, s := range stages {
		lines = append(lines, fmt.Sprintf("%7v  %-21s  %s", s.Took.Round(time.Second), s.Name, s.verdict()))
		if !s.isEarlier && !s.isMissing {
			times = append(times, s.Began, s.Began.Add(s.Took))
		}
	}

	var total time.Duration
	if len(times) > 0 {
		total = slices.MaxFunc(times, time.Time.Compare).Sub(slices.MinFunc(times, time.Time.Compare))
	}
	return append(lines, fmt.Sprintf("%7v  in this run", total.Round(time.Second)))
}

func slowestTests(stages []stage) []string {
	var all []result
	for _, s := range stages {
		for _, r := range s.Results {
			if r.Test != "" && !strings.Contains(r.Test, "/") {
				r.Test += " (" + s.Name + ")"
				all = append(all, r)
			}
		}
	}
	return longest(all)
}

func costliestPackages(stages []stage) []string {
	var all []result
	for _, s := range stages {
		for name, seconds := range s.CPU {
			all = append(all, result{Package: name + " (" + s.Name + ")", Took: time.Duration(seconds) * time.Second})
		}
	}
	return longest(all)
}

func longest(all []result) (lines []string) {
	slices.SortStableFunc(all, func(a, b result) int { return cmp.Compare(b.Took, a.Took) })
	for _, r := range all[:min(len(all), slowest)] {
		lines = append(lines, fmt.Sprintf("%7v  %s", r.Took.Round(time.Second), r.name()))
	}
	return lines
}

func printList(out io.Writer, title string, lines []string) {
	if len(lines) > 0 {
		fmt.Fprintf(out, "\n%s:\n  %s\n", title, strings.Join(lines, "\n  "))
	}
}
