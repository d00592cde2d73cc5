package imagestore

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"testing"

	"github.com/opencontainers/go-digest"

	"github.com/meshswarm/meshswarm/engine/userns"
)

// storedTree unpacks an image beside its root file system, as versions up to 0.6 could for crun.
func storedTree(t *testing.T, s *Store, id digest.Digest) string {
	t.Helper()
	root, err := s.RootFS(id)
	if err != nil {
		t.Fatal(err)
	}

	dir := filepath.Join(root+"."+userns.Own().Key()+".tree", treeFiles)
	if err := errors.Join(os.MkdirAll(dir, 0o755), Unpack(root, ".", dir, userns.Own())); err != nil {
		t.Fatal(err)
	}
	return dir
}

// An unpacked image has its files with their permissions, times and links. A stored tree goes with its image.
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
	dir := storedTree(t, s, image.ID)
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
