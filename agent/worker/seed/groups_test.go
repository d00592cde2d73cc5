package seed

import (
	"bytes"
	"fmt"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"golang.org/x/sys/unix"
	"pgregory.net/rapid"

	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
	"github.com/meshswarm/meshswarm/state/projectfiles"
)

// marks are those of a checkout that ignores out, media/* and *.log. git tracks the other files, and those that are
// called forced, but none that is called loose.
func marks(name string) projectfiles.Marks {
	m := projectfiles.Marks{Origin: projectfiles.Ignored}
	switch {
	case name == "out" || strings.HasPrefix(name, "out/"):
		m.Group = "./out"
	case strings.HasPrefix(name, "media/"):
		m.Group = "media/*"
	case path.Ext(name) == ".log":
		m.Group = path.Dir(name) + "/*.log"
	case name == "loose":
		m.Origin = projectfiles.Untracked
	default:
		m.Origin = projectfiles.Tracked
	}
	if path.Base(name) == "forced" {
		m.Origin = projectfiles.Tracked
	}
	return m
}

func withTerms(terms projectfiles.Terms) func(string) projectfiles.Marks {
	return func(name string) projectfiles.Marks {
		if name == top {
			return projectfiles.Marks{Origin: projectfiles.Tracked, Terms: terms}
		}
		return marks(name)
	}
}

// with returns a tree with more entries.
func (files tree) with(text string) tree {
	more := maps.Clone(files)
	maps.Copy(more, parse(text))
	return more
}

func TestGroups(t *testing.T) {
	for name, c := range map[string]struct{ first, task, second, want, conflicts string }{
		"a build beside uploads": {
			"out/index=1 media/a=1", "media/up=t", "out/index=2 out/js/2=2 media/a=1 media/b=2",
			"out/index=2 out/js/2=2 media/a=1 media/up=t", ""},
		"an edit beside a task's file": {
			"out/settings=1 out/1=1", "out/t=t", "out/settings=2 out/2=2", "out/settings=2 out/1=1 out/t=t", ""},
		"an edit of a task's file": {"out/a=1", "out/a=t", "out/a=2", "out/a=t", "out/a"},
		"a log is no conflict":     {"a.log=1", "a.log=t", "a.log=2", "a.log=t", ""},
		"a database with a journal": {
			"a=1 b=1 c=1", "a-wal=t b-journal=t", "a=2 c=2", "a=1 a-wal=t b=1 b-journal=t c=2", ""},
		"a store that the laptop has begun later": {"", "out/wal/t=t", "out/wal/1=2 out/meta=2", "out/wal/t=t", ""},
		"a tracked file in it": {
			"media/a=1", "media/up=t", "media/a=1 media/forced=2", "media/a=1 media/forced=2 media/up=t", ""},
		"a task's edit of that freezes nothing": {
			"out/forced=1", "out/forced=t", "out/forced=1 out/a=2", "out/forced=t out/a=2", ""},
		"a pattern counts in its directory": {
			"", "a.log=t", "b.log=2 d/c.log=2 loose=2", "a.log=t d/c.log=2 loose=2", ""},
		"and has its directories": {"", "media/2025/up=t", "media/2024/a=2", "media/2025/up=t", ""},
		"a cache by name": {
			"out/a=1 out/.cache/c=1", "out/.cache/c=t", "out/a=1 out/b=2 out/.cache/c=2 out/.cache/d=2",
			"out/a=1 out/b=2 out/.cache/c=t", ""},
		"a cache that only tasks have": {
			"out/index=1", "out/tmp/x/t=t", "out/index=2 out/js/2=2 out/tmp/y=2",
			"out/index=2 out/js/2=2 out/tmp/x/t=t", ""},
		"an empty directory is no data": {
			"out/a=1", "out/tmp/", "out/a=1 out/b=2", "out/a=1 out/b=2 out/tmp/", ""},
		"a rollback removes what came later": {"out/a=1 loose=1", "up=t", "", "up=t", ""},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			v := newVolume(t, memoryDir(t))
			v.marksOf = marks
			v.deploy(parse(c.first), -1)
			v.become(parse(c.first).with(c.task))
			conflicts := strings.Join(v.deploy(parse(c.second), -1), " ")
			if diff := cmp.Diff(parse(c.want), v.read()); diff != "" || conflicts != c.conflicts {
				t.Errorf("conflicts %q, want %q; files (-want +got):\n%s", conflicts, c.conflicts, diff)
			}
		})
	}
}

func (v *volume) expect(t *testing.T, files string) {
	t.Helper()
	if diff := cmp.Diff(parse(files), v.read()); diff != "" {
		t.Fatalf("files (-want +got):\n%s", diff)
	}
}

func TestLeftoversThatNoSeedHas(t *testing.T) {
	v := newVolume(t, memoryDir(t))
	v.marksOf = marks
	v.deploy(parse("a=1 loose=1 media/a=1"), -1)
	v.become(v.read().with("up=t"))
	v.marksOf = withTerms(projectfiles.Terms{Incomplete: true})
	v.deploy(parse("media/"), -1)
	v.marksOf = marks
	v.deploy(parse("media/"), -1)
	v.expect(t, "loose=1 media/a=1 up=t")

	v.marksOf = withTerms(projectfiles.Terms{Removed: projectfiles.ShortName("media/a")})
	v.deploy(parse("media/"), -1)
	v.expect(t, "loose=1 media/ up=t")
	v.become(v.read().with("media/up=t"))
	v.marksOf = marks
	v.deploy(parse("media/a=1 media/b=1"), -1)
	v.expect(t, "loose=1 media/a=1 media/up=t up=t")
}

// After a restore from a snapshot, a build is still no data, and a leftover still stays.
func TestGroupsWithoutRecord(t *testing.T) {
	v := newVolume(t, t.TempDir())
	if err := unix.Setxattr(v.dir, "user.test", []byte("1"), 0); err != nil {
		skiptest.Lacks(t, "extended attributes in the temporary directory: %v", err)
	}
	v.marksOf = marks
	v.deploy(parse("out/index=1 out/js/1=1"), -1)
	must(t, os.WriteFile(filepath.Join(v.dir, "up"), []byte("t"), 0o644))
	must(t, v.store.Forget("v"), v.store.SaveVersion(&Version{Volume: "v", Foreign: true, Used: true, Changed: true}))
	v.deploy(parse("out/index=2 out/js/2=2"), -1)
	v.expect(t, "out/index=2 out/js/1=1 out/js/2=2 up=t")
}

func TestInterruptedBuildIsCompleted(t *testing.T) {
	const second = "out/a=2 out/b=2 out/z/2=2"
	for blocks := range 16 {
		v := newVolume(t, memoryDir(t))
		v.marksOf = marks
		v.deploy(parse("out/a=1"), -1)
		v.become(v.read().with("out/tmp/t=t"))
		v.deploy(parse(second), 512*2*blocks)
		v.deploy(parse(second), -1)
		v.expect(t, second+" out/tmp/t=t")
	}
}

func TestUploadsDoNotHideOtherChanges(t *testing.T) {
	v := newVolume(t, memoryDir(t))
	v.deploy(parse("a/ z=1"), -1)
	uploads := "z=t"
	for i := range 20 {
		uploads += fmt.Sprintf(" a/%d=t b/%[1]d/file=t", i)
	}
	v.become(parse(uploads))
	_, record := v.records()
	changes, err := Comparison{Seeded: record.Files, Limit: 20, PerDirectory: 3}.InDirectory(v.dir)
	if err != nil || !slices.Contains(changes, "z") {
		t.Errorf("%q (%v)", changes, err)
	}
}

// PostgreSQL's entry script creates its data directory before it refuses a wrong mount.
func TestEmptyDirectoriesAreNoFiles(t *testing.T) {
	for files, want := range map[string]int{"18/docker/": 0, "18/docker/PG_VERSION=t": 1} {
		v := newVolume(t, memoryDir(t))
		v.become(parse(files))

		changes, err := Comparison{OnlyFiles: true, Limit: 5}.InDirectory(v.dir)
		if err != nil || len(changes) != want {
			t.Errorf("the changes in %s are %q (%v), want %d", files, changes, err, want)
		}
	}
}

// The plan of a deploy names exactly the files that its update then changes.
func TestUpdateFollowsPlan(t *testing.T) {
	names := rapid.SampledFrom([]string{
		"a", "loose", "a.log", "b.log", "out/a", "out/forced", "out/d/a", "out/d/b", "out/cache/a",
		"media/a", "media/d/a", "a-wal",
	})
	edit := func(t *rapid.T, files tree, contents ...string) {
		for range rapid.IntRange(0, 4).Draw(t, "edits") {
			name, content := names.Draw(t, "name"), rapid.SampledFrom(contents).Draw(t, "content")
			files.remove(name)
			if content != "" {
				files.put(name, content)
			}
		}
	}
	rapid.Check(t, func(rt *rapid.T) {
		v, files := newVolume(rt, memoryDir(t)), tree{}
		for range rapid.IntRange(1, 5).Draw(rt, "deploys") {
			v.marksOf = withTerms(projectfiles.Terms{Incomplete: rapid.Bool().Draw(rt, "incomplete")})
			edit(rt, files, "1", "2", "")
			want, err := projectfiles.Read(bytes.NewReader(files.marked(rt, v.marksOf)))
			must(rt, err)
			c, record := v.records()
			comparison := Comparison{Seeded: record.Files, Offered: record.Offered, Limit: 1000, Found: Files{}}
			_, err = comparison.InDirectory(v.dir)
			must(rt, err)
			have := record.Contents(comparison.Found)
			have.HoldsData = c.Changed
			plan, before := projectfiles.NewMerge(have, want).Changes(), v.read()
			v.deploy(files, -1)

			for _, name := range slices.Concat(plan.Added, plan.Replaced) {
				before[name] = files[name]
			}
			for _, name := range plan.Removed {
				delete(before, name)
			}
			after, isDirectory := v.read(), func(_, content string) bool { return content == isDir }
			maps.DeleteFunc(before, isDirectory)
			maps.DeleteFunc(after, isDirectory)
			if diff := cmp.Diff(before, after); diff != "" {
				rt.Fatalf("%+v (-planned +got):\n%s", plan, diff)
			}
			written := v.read()
			edit(rt, written, "t", "")
			v.become(written)
		}
	})
}

// A deploy has to see that the user has fetched an edited file, whose size no seed has had.
func TestEditedFilesAreHashed(t *testing.T) {
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "app.js"), []byte("longer"), 0o644); err != nil {
		t.Fatal(err)
	}

	c := Comparison{Seeded: Files{"app.js": {Kind: File, Size: 1}}, Limit: 2, Found: Files{}}
	_, err := c.InDirectory(dir)
	if want, _ := projectfiles.Hash(strings.NewReader("longer")); err != nil || c.Found["app.js"].Hash != want {
		t.Errorf("found %+v (%v), want the hash %s", c.Found, err, want)
	}
}

// A task may have created a file with the name and size of one that the checkout is about to add.
func TestAddedFilesAreHashed(t *testing.T) {
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "page"), []byte("theirs"), 0o644); err != nil {
		t.Fatal(err)
	}

	c := Comparison{Limit: 2, Found: Files{}}
	_, err := c.InDirectory(dir)
	if want, _ := projectfiles.Hash(strings.NewReader("theirs")); err != nil || c.Found["page"].Hash != want {
		t.Errorf("found %+v (%v), want the hash %s", c.Found, err, want)
	}
}
