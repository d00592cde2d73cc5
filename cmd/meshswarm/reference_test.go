package main

import (
	"io"
	"os"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/cmd/internal/manpage"
	"github.com/meshswarm/meshswarm/internal/testing/updatetest"
)

// TestReference: docs/reference/commands.md has the content of the commands' help. UPDATE=1 rewrites it.
func TestReference(t *testing.T) {
	const path = "../../docs/reference/commands.md"
	p := &command.Program{Out: io.Discard, Err: io.Discard, Commands: commands(nil)}
	want := referencePage(manpage.Entries(p.App()))
	if updatetest.Requested(t).Results {
		if err := os.WriteFile(path, []byte(want), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	got, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	if diff := cmp.Diff(want, string(got)); diff != "" {
		t.Errorf("%s is out of date; %s:\n%s", path, updatetest.Hint, diff)
	}
}

// TestReferenceNamesEachOption: the reference describes shared options once, but each command's section still names
// all its options, or links to the same command under its other name.
func TestReferenceNamesEachOption(t *testing.T) {
	p := &command.Program{Out: io.Discard, Err: io.Discard, Commands: commands(nil)}
	all := manpage.Entries(p.App())
	page := referencePage(all)
	sectionOf := func(name string) string {
		_, section, _ := strings.Cut(page, "\n## "+name+"\n")
		section, _, _ = strings.Cut(section, "\n## ")
		return section
	}

	for _, e := range all {
		section := sectionOf(e.Name)
		if rest, isSame := strings.CutPrefix(section, "\nThe same as [`"); isSame {
			other, _, _ := strings.Cut(rest, "`")
			section = sectionOf(other)
		}
		for _, f := range e.Flags {
			inTable, inList := "| `"+f.Names, "`"+strings.ReplaceAll(f.Names, ", ", "`/`")+"`"
			if !strings.Contains(section, inTable) && !strings.Contains(section, inList) {
				t.Errorf("the section of %s lacks %s", e.Name, f.Names)
			}
		}
	}
}

// TestEntries: every command and every flag has a description.
func TestEntries(t *testing.T) {
	p := &command.Program{Out: io.Discard, Err: io.Discard, Commands: commands(nil)}
	for _, e := range manpage.Entries(p.App()) {
		if e.Usage == "" || strings.HasSuffix(e.Usage, ".") {
			t.Errorf("%s: usage %q is not one line without a full stop", e.Name, e.Usage)
		}
		for _, f := range e.Flags {
			if f.Usage == "" || !strings.HasPrefix(f.Names, "-") {
				t.Errorf("%s: flag %+v", e.Name, f)
			}
		}
	}
}
