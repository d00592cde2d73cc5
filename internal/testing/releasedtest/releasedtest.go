// Package releasedtest compares what the program offers with what its last release offered.
//
// A file testdata/released/VERSION/LIST has a line for each thing that users and programs rely on in that version: its
// name and, after a tab, its meaning. Later versions may add entries, but not remove any. A release adds a line to
// releases.txt, and a directory, which tests write when they run with UPDATE=VERSION. The files of a released
// version never change.
//
// Recording a release deletes the lists of the one before, except for those that describe stored data: fields and
// labels.
package releasedtest

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/meshswarm/meshswarm/internal/testing/updatetest"
)

const releasedDir = "testdata/released"

// Check fails for each entry in the released versions' lists of this name that is missing today, or has another
// meaning. today maps names to meanings. kept reports whether a changed meaning includes the old one; nil means that it
// never does.
func Check(t testing.TB, list string, today map[string]string, kept func(was, now string) bool) {
	t.Helper()
	if version := updatetest.Requested(t).Release; version != "" {
		if err := record(version, list, today); err != nil {
			t.Errorf("record the %s of version %s: %v", list, version, err)
		}
	}
	files, err := filepath.Glob(filepath.Join(releasedDir, "*", list))
	if err != nil || len(files) == 0 {
		t.Fatalf("no released version has a list of its %s (%v): UPDATE=VERSION writes one", list, err)
	}
	for _, file := range files {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		version := filepath.Base(filepath.Dir(file))
		for line := range strings.SplitSeq(strings.TrimSpace(string(text)), "\n") {
			name, was, _ := strings.Cut(line, "\t")
			now, there := today[name]
			switch {
			case !there:
				t.Errorf("%s was released in %s%s and is gone: what was released must keep working", name, version,
					as(was))
			case now != was && (kept == nil || !kept(was, now)):
				t.Errorf("%s was released in %s%s and is there%s now: what was released must keep working", name,
					version, as(was), as(now))
			}
		}
	}
}

// Added returns the names of today that the newest release's list does not have, sorted.
func Added(t testing.TB, list string, today map[string]string) []string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(releasedDir, Last().Dir(), list))
	if err != nil {
		t.Fatal(err)
	}
	added := maps.Clone(today)
	for line := range strings.SplitSeq(string(text), "\n") {
		name, _, _ := strings.Cut(line, "\t")
		delete(added, name)
	}
	return slices.Sorted(maps.Keys(added))
}

func as(meaning string) string {
	if meaning == "" {
		return ""
	}
	return " as [" + meaning + "]"
}

// made has the directories that this process has created, because several tests of a package write their lists into the
// same one.
var made = struct {
	sync.Mutex
	dirs map[string]bool
}{dirs: map[string]bool{}}

func record(version, list string, today map[string]string) error {
	last := Last()
	if version != last.Version && version != last.Dir() {
		return fmt.Errorf("only the last release in releases.txt can be recorded, which is %s", last.Version)
	}
	dir, err := filepath.Abs(filepath.Join(releasedDir, last.Dir()))
	if err != nil {
		return err
	}

	made.Lock()
	defer made.Unlock()
	if !made.dirs[dir] {
		if err := os.MkdirAll(releasedDir, 0o755); err != nil {
			return err
		}
		if err := os.Mkdir(dir, 0o755); err != nil {
			return fmt.Errorf("%w: a released version's lists never change", err)
		}
		made.dirs[dir] = true
	}
	var text strings.Builder
	for _, name := range slices.Sorted(maps.Keys(today)) {
		text.WriteString(strings.TrimSuffix(name+"\t"+today[name], "\t") + "\n")
	}
	return os.WriteFile(filepath.Join(dir, list), []byte(text.String()), 0o644)
}
