package main

import (
	"strings"
	"testing"
	"testing/fstest"

	"github.com/meshswarm/meshswarm/tools/testrunner/rows"
)

func TestList(t *testing.T) {
	repository := fstest.MapFS{
		"integration/a/a_test.go": {Data: []byte("package a\nfunc TestA(t *testing.T) {}")},
		"integration/b/b_test.go": {Data: []byte("package b\nfunc TestB(t *testing.T) {}")},
	}
	table := []rows.Row{
		{Name: "lint", CI: true, Script: []string{"make", "lint"}},
		{Name: "labs", Setting: rows.Setting{Engine: rows.Podman, Unprivileged: true},
			Tests: rows.Tests{Packages: []string{"integration/a", "integration/b"}}},
	}

	for patterns, want := range map[string]string{
		"": "ROW   CI   ENGINE  ACCOUNT   TESTS  RUNS\n" +
			"lint  yes  -       root      -      make lint\n" +
			"labs  -    podman  ordinary  2      integration/{a,b}\n",
		"*":     "labs  integration/a  TestA\nlabs  integration/b  TestB\n",
		"other": "there is no row other: `make rows` lists them",
	} {
		var out strings.Builder
		if err := list(table, repository, strings.Fields(patterns), &out); err != nil {
			out.WriteString(err.Error())
		}
		if out.String() != want {
			t.Errorf("the list of %q is\n%s\nwant\n%s", patterns, out.String(), want)
		}
	}
}
