package compat

import (
	"errors"
	"os"
	"strings"
	"testing"

	"github.com/meshswarm/meshswarm/integration/internal/lab"
	"github.com/meshswarm/meshswarm/integration/internal/releases"
	"github.com/meshswarm/meshswarm/internal/testing/compattest"
	"github.com/meshswarm/meshswarm/internal/testing/releasedtest"
)

const acceptedFile = testdata + "accepted.txt"

func compare(was, now []step) (found []compattest.Difference) {
	for i, s := range was {
		found = append(found, compattest.Compare(s.command, outputs[s.kind], s.Result, now[i].Result)...)
	}
	return found
}

// judge returns the complaints about differences, and about the list of those that are accepted.
func judge(t *testing.T, found []compattest.Difference) []string {
	t.Helper()
	accepted, errAccepted := os.ReadFile(acceptedFile)
	changelog, errChangelog := os.ReadFile("CHANGELOG.md")
	if err := errors.Join(errAccepted, errChangelog); err != nil {
		t.Fatal(err)
	}

	return compattest.Judge(found, string(accepted), string(changelog))
}

// TestEverydayCommands: a script of the last release gets the same results today.
func TestEverydayCommands(t *testing.T) {
	last, program := releasedtest.Last(), lab.Binary(t)
	was := stepsOf(t, last.Version, releases.Last(t))
	now := stepsOf(t, "today", program)
	for _, complaint := range judge(t, compare(was, now)) {
		t.Errorf("%s: %s", acceptedFile, complaint)
	}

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

// TestComparisonCanFail: each kind of line in the scenario notices a change.
func TestComparisonCanFail(t *testing.T) {
	for _, c := range []struct {
		kind     string
		was, now compattest.Result
		want     string
	}{
		{"prose", compattest.Result{Audit: []string{"service update"}}, compattest.Result{}, "audit entry"},
		{"data", compattest.Result{Stdout: "web\n"}, compattest.Result{Stdout: "shop_web\n"}, "standard output"},
		{"streams", compattest.Result{Stderr: "a\n"}, compattest.Result{Stderr: "b\n"}, "standard error"},
		{"json", compattest.Result{Stdout: `{"ID":1}`}, compattest.Result{Stdout: `{"Id":1}`}, "field .ID"},
		{"table", compattest.Result{Stdout: "ID  NAME\n"}, compattest.Result{Stdout: "ID\n"}, "column NAME"},
	} {
		was := []step{{kind: c.kind, command: "imaginary", Result: c.was}}
		now := []step{{Result: c.now}}

		found := compare(was, now)
		complaints := strings.Join(judge(t, found), "\n")
		if len(found) != 1 || !strings.Contains(complaints, "breaks scripts:\nimaginary => "+c.want) {
			t.Errorf("%s: the differences are %q, want only %q; the complaints:\n%s", c.kind, found, c.want, complaints)
		}
	}
}
