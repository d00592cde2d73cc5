package seed

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"golang.org/x/sys/unix"

	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
	"github.com/meshswarm/meshswarm/state/projectfiles"
)

// newStampedVolume returns a volume on a file system with extended attributes. git tracks all but "untracked".
func newStampedVolume(t *testing.T) *volume {
	v := newVolume(t, t.TempDir())
	if err := unix.Setxattr(v.dir, "user.test", []byte("1"), 0); err != nil {
		skiptest.Lacks(t, "extended attributes in the temporary directory: %v", err)
	}

	v.marksOf = func(name string) projectfiles.Marks {
		if name == "untracked" {
			return projectfiles.Marks{Origin: projectfiles.Untracked}
		}
		return projectfiles.Marks{Origin: projectfiles.Tracked}
	}
	return v
}

// arrive leaves the volume without its record, as a move, a restore and an import do.
func (v *volume) arrive() {
	must(v.t, v.store.Forget("v"))
	must(v.t, v.store.SaveVersion(&Version{Volume: "v", Foreign: true, Used: true, Changed: true}))
}

func TestLinksAndDirectoriesWithoutRecord(t *testing.T) {
	for name, c := range map[string]struct{ first, task, second, want, conflicts string }{
		"a link changes":           {"l=>a d/l=>a", "l=>a d/l=>a", "l=>b d/l=>b", "l=>b d/l=>b", ""},
		"a link goes":              {"a=1 l=>a", "a=1 l=>a", "a=1", "a=1", ""},
		"a link becomes a file":    {"l=>a", "l=>a", "l=2", "l=2", ""},
		"a task's edit stays":      {"l=>a", "l=>t", "l=>a", "l=>t", ""},
		"both have edited":         {"l=>a", "l=>t", "l=>b", "l=>t", "l"},
		"a task's own link stays":  {"l=>a", "l=>a own=>a", "", "own=>a", ""},
		"an untracked link stays":  {"untracked=>a", "untracked=>a", "", "untracked=>a", ""},
		"a directory goes":         {"d/e/a=1", "d/e/a=1", "", "", ""},
		"a directory is replaced":  {"d/a=1", "d/a=1", "d=>e", "d=>e", ""},
		"a task's directory stays": {"d/a=1", "d/a=1 d/own/", "", "d/own/", ""},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			v := newStampedVolume(t)
			v.deploy(parse(c.first), -1)
			v.become(parse(c.task))
			v.arrive()

			conflicts := strings.Join(v.deploy(parse(c.second), -1), " ")
			if diff := cmp.Diff(parse(c.want), v.read()); diff != "" || conflicts != c.conflicts {
				t.Errorf("conflicts %q, want %q; files (-want +got):\n%s", conflicts, c.conflicts, diff)
			}
		})
	}
}

// A volume that 0.6 has filled has no stamps for its links.
func TestNextMergeStampsOldLinks(t *testing.T) {
	v := newStampedVolume(t)
	v.deploy(parse("l=>a"), -1)
	must(t, unix.Removexattr(v.dir, linksAttribute))
	v.deploy(parse("l=>a b=1"), -1)
	v.arrive()

	v.deploy(parse("l=>b b=1"), -1)
	v.expect(t, "l=>b b=1")
}

// A deploy may ask what has changed before a task has started with the volume.
func TestStampsShowOnlyChanges(t *testing.T) {
	v := newStampedVolume(t)
	files := "l=>a"
	for i := range 5 {
		files += fmt.Sprintf(" d/%d/a=1", i)
	}
	v.deploy(parse(files), -1)
	must(t, os.WriteFile(filepath.Join(v.dir, "upload"), []byte("t"), 0o644))

	changes, err := Comparison{Seeded: Stamped(v.dir), Limit: 100, PerDirectory: 3}.InDirectory(v.dir)
	if got := strings.Join(changes, " "); err != nil || got != "upload" {
		t.Errorf("changes: %q (%v)", got, err)
	}
}
