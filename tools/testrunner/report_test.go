package main

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

func TestReport(t *testing.T) {
	lacking, having := recorded(t, "lacking"), recorded(t, "having")
	for _, c := range []struct {
		name      string
		stages    []string
		isExcused excuse
		failed    bool
		want      []string
	}{
		{name: "a skipped test", stages: []string{lacking},
			want: []string{"Skipped:\n  sample/good TestNeeds: no such thing: here\n", "1 passed, 0 failed, 1 skipped",
				"sample/good TestPasses (stage0)", "  stage0                 passed\n"}},
		{name: "a test that CI never runs", stages: []string{lacking}, isExcused: leftToAll, failed: true,
			want: []string{"no row ran sample/good TestNeeds", "1 passed, 1 failed, 0 skipped"}},
		{name: "a test that CI leaves to make test-all", isExcused: leftToAll,
			stages: []string{strings.ReplaceAll(lacking, "no such thing: here", notInCI)},
			want:   []string{"Skipped:\n  sample/good TestNeeds: not in CI", "1 passed, 0 failed, 1 skipped"}},
		{name: "a test that make test-all leaves out, too", isExcused: noReason, failed: true,
			stages: []string{strings.ReplaceAll(lacking, "no such thing: here", notInCI)},
			want:   []string{"no row ran sample/good TestNeeds"}},
		{name: "a test that another stage runs", stages: []string{lacking, having}, isExcused: leftToAll,
			want: []string{"3 passed, 0 failed, 0 skipped"}},
		{name: "failures", stages: []string{recorded(t, "failures"), having}, failed: true,
			want: []string{"the wrong value", "undefined: missing", "  sample/bad TestParent/child (",
				".log)\n      bad_test.go:3: the wrong value\n",
				"  sample/cut TestCutOff (", "  sample/broken (", "2 passed, 3 failed, 0 skipped"}},
		{name: "an error between long messages", stages: []string{recorded(t, "noisy")}, failed: true,
			want: []string{"\n      noisy_test.go:5: the buried error\n      noisy_test.go:5: the end\n"}},
		{name: "filters that match nothing", failed: true,
			stages: []string{recorded(t, "no-test"), recorded(t, "no-fuzzing")},
			want:   []string{"matches no test of sample/good", "0 passed, 2 failed"}},
		{name: "more than fits on a screen", stages: []string{recorded(t, "many"), having, having}, failed: true,
			want: []string{"sample/many TestMany/warns#29: an election", "and 26 more", "30 failed, 30 skipped"}},
		{name: "a script that fails", stages: []string{"no engine\n\nstage-exit 2\n"}, failed: true,
			want: []string{"no engine\n", "stage stage0 ended with 2"}},
		{name: "an interrupted stage", stages: []string{"so far"}, failed: true,
			want: []string{"stage stage0 was interrupted"}},
	} {
		t.Run(c.name, func(t *testing.T) {
			var out strings.Builder
			dir := recordAll(t, &out, c.stages...)
			stages, err := load(dir)
			if err != nil {
				t.Fatal(err)
			}
			if c.isExcused == nil {
				c.isExcused = anyReason
			}
			err = summarize(dir, stages, c.isExcused, &out)
			if errors.Is(err, errFailed) != c.failed || (err != nil && !c.failed) {
				t.Errorf("the report ends with %v, want a failure: %v", err, c.failed)
			}
			if _, summary, _ := strings.Cut(out.String(), "Stages:"); strings.Count(summary, "\n") > 23 {
				t.Errorf("the summary does not fit on a screen:%s", summary)
			}
			details, err := os.ReadFile(filepath.Join(dir, "details.txt"))
			if err != nil {
				t.Fatal(err)
			}
			out.Write(details)
			for _, want := range c.want {
				if !strings.Contains(out.String(), want) {
					t.Errorf("no %q in:\n%s", want, out.String())
				}
			}
		})
	}
}

func TestFailedTestIsNotBuried(t *testing.T) {
	const download = "go: downloading example.org/module v1.0.0\n"
	var out strings.Builder
	recordAll(t, &out, download+recorded(t, "failures"))
	if strings.Contains(out.String(), download) {
		t.Errorf("the output has more than the failures:\n%s", out.String())
	}
}

func TestInterruptFailsNoTest(t *testing.T) {
	dir := t.TempDir()
	cutOff := strings.NewReader(`{"Action":"fail","Package":"a","Test":"TestCutOff"}` + "\nstage-exit 1\n")
	var out strings.Builder
	if err := record(dir, "unit", untilInterrupt{cutOff, func() bool { return true }}, &out); err != nil {
		t.Fatal(err)
	}
	err := report(dir, &out)
	if got := out.String(); err == nil || strings.Contains(got, "TestCutOff") || !strings.Contains(got, "interrupted") {
		t.Errorf("the report ends with %v:\n%s", err, got)
	}
}

// A report of rows lists the preparations first, although a row may have begun before them.
func TestDurationOfARun(t *testing.T) {
	began := time.Date(2027, 1, 1, 12, 0, 0, 0, time.UTC)
	lines := stageLines([]stage{
		{Name: "setup", Began: began.Add(5 * time.Minute), Took: 2 * time.Minute},
		{Name: "first", Began: began, Took: 5 * time.Minute},
		{Name: "yesterday", Began: began.Add(-24 * time.Hour), Took: time.Minute, isEarlier: true},
		{Name: "blocked", isMissing: true},
	})

	if got, want := lines[len(lines)-1], "   7m0s  in this run"; got != want {
		t.Errorf("the last line is %q, want %q", got, want)
	}
}

func TestReportWithoutStages(t *testing.T) {
	if err := report(t.TempDir(), io.Discard); err == nil {
		t.Error("a run in which nothing ran has passed")
	}
}

func TestOutlineEndsWithTheError(t *testing.T) {
	output := "    a_test.go:1: deploy: exit status 1\n" + strings.Repeat("        note\n", 20) +
		"        the cause\n    node.go:2: the node's log:\n        a line\n"
	if got := outline([]string{output}); !strings.HasSuffix(got, "the cause") || strings.Count(got, "note") > 5 {
		t.Errorf("the outline is:%s", got)
	}
}
