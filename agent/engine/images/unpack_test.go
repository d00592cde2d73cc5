package images

import (
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"testing"

	"github.com/meshswarm/meshswarm/agent/userns"
)

// A tree has the image's files with their permissions, times and links, and goes with the image.
func TestTree(t *testing.T) {
	s := open(t)
	i := built(t, runtime.GOARCH, []file{
		{name: "closed/", mode: 0o555}, {name: "closed/su", data: "x", mode: 0o4755, uid: 7, gid: 8},
		hardlink("closed/same", "closed/su"), symlink("away", "/../../etc"), {name: "tmp/", mode: 0o1777},
	})
	loaded(t, s, i, "tree:1")
	image, err := s.Get("tree:1")
	if err != nil {
		t.Fatal(err)
	}
	dir, err := s.Tree(image.ID, userns.Own())
	if err != nil {
		t.Fatal(err)
	}
	if again, err := s.Tree(image.ID, userns.Own()); err != nil || again != dir {
		t.Errorf("a second time: %s, %v", again, err)
	}
	for name, want := range map[string]fs.FileMode{
		"closed": fs.ModeDir | 0o555, "closed/su": fs.ModeSetuid | 0o755, "closed/same": fs.ModeSetuid | 0o755,
		"away": fs.ModeSymlink | 0o777, "tmp": fs.ModeDir | fs.ModeSticky | 0o777,
	} {
		info, err := os.Lstat(filepath.Join(dir, name))
		if err != nil || info.Mode() != want {
			t.Errorf("%s: %v, %v", name, info, err)
			continue
		}
		st := info.Sys().(*syscall.Stat_t)
		wrongOwner := os.Getuid() == 0 && (st.Uid != 7 || st.Gid != 8)
		if strings.HasPrefix(name, "closed/") && (st.Nlink != 2 || wrongOwner) {
			t.Errorf("%s: %+v", name, st)
		}
	}
	if _, err := s.Remove("tree:1", false); err != nil {
		t.Fatal(err)
	}
	if left, _ := filepath.Glob(filepath.Join(s.dir, rootsDir, "*")); len(left) > 0 {
		t.Errorf("left behind: %s", left)
	}
}
