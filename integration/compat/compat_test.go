package compat

import (
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/meshswarm/meshswarm/integration/internal/lab"
	"github.com/meshswarm/meshswarm/integration/internal/releases"
	"github.com/meshswarm/meshswarm/integration/releasedtest"
	"github.com/meshswarm/meshswarm/internal/lib/compattest"
	"github.com/meshswarm/meshswarm/internal/lib/skiptest"
)

func compare(was, now []step) (found []compattest.Difference) {
	for i, s := range was {
		if output, compared := outputs[s.kind]; compared {
			found = append(found, compattest.Compare(s.command, output, s.Result, now[i].Result)...)
		}
	}
	return found
}

// judge fails unless a list in testdata has exactly the differences that were found.
func judge(t *testing.T, found []compattest.Difference, list string) {
	t.Helper()
	text, err := os.ReadFile(testdata + list)
	if err != nil {
		t.Fatal(err)
	}
	for _, complaint := range compattest.Judge(found, string(text)) {
		t.Errorf("%s: %s", testdata+list, complaint)
	}
}

// TestEverydayCommands: a script of the last release gets the same results today.
func TestEverydayCommands(t *testing.T) {
	clear(played) // for -count
	last, program := releasedtest.Last(), lab.Binary(t)
	was := stepsOf(t, last.Version, releases.Program(t, last.Commit))
	now := stepsOf(t, "today", program)
	judge(t, compare(was, now), "accepted.txt")

	// A mistake in the scenario would have the same result in both versions.
	for _, s := range now {
		switch {
		case s.failsToday != (s.Code != 0):
			t.Errorf("%s has the exit code %d: %s", s.command, s.Code, s.Stderr)
		case s.kind == "json" && len(compattest.Fields(s.Stdout)) < 2:
			t.Errorf("%s prints no JSON fields: %s", s.command, s.Stdout)
		case s.kind == "table" && len(compattest.Columns(s.Stdout)) < 2:
			t.Errorf("%s prints no table: %s", s.command, s.Stdout)
		}
	}
}

// TestScriptsOf04: the comparison finds what 0.5 has broken, and today's version has restored what it could.
func TestScriptsOf04(t *testing.T) {
	skiptest.NotInCI(t)
	program := lab.Binary(t)
	v04 := stepsOf(t, "0.4.0", releases.Program(t, "3a576ced"))
	v05 := stepsOf(t, "0.5.0", releases.Program(t, "d966a9bb"))
	judge(t, compare(v04, v05), "broken-by-0.5.txt")

	today := stepsOf(t, "today", program)
	for _, d := range compare(v04, today) {
		if strings.HasPrefix(d.What, "audit entry service ") {
			t.Errorf("not restored: %s\n%s", d, d.Detail)
		}
	}
	resultOf := func(steps []step, command string) compattest.Result {
		return steps[slices.IndexFunc(steps, func(s step) bool { return s.command == command })].Result
	}
	const old, replacement = "meshswarm logs --tail 1 shop", "meshswarm service logs --tail 1 shop"
	was, now := resultOf(v04, old), resultOf(today, replacement)
	for _, d := range compattest.Compare(replacement, compattest.Streams, was, now) {
		t.Errorf("unlike `%s` of 0.4: %s\n%s", old, d, d.Detail)
	}
}
