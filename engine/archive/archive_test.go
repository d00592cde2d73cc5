package archive

import (
	"errors"
	"io/fs"
	"os"
	"strings"
	"testing"
	"testing/fstest"
)

func TestFollowLinks(t *testing.T) {
	link := func(to string) *fstest.MapFile { return &fstest.MapFile{Data: []byte(to), Mode: fs.ModeSymlink} }
	root := fstest.MapFS{
		"var/run": link("/run"), "away": link("../../../tmp"), "a/b": link("c"), "a/c/file": &fstest.MapFile{},
		"loop": link("loop"),
	}
	for name, want := range map[string]string{
		"/var/run/secrets/x": "/run/secrets/x", "/away/x": "/tmp/x",
		"/a/b/file": "/a/c/file", "/new/dir": "/new/dir",
	} {
		if got, err := FollowLinks(root, name); err != nil || got != want {
			t.Errorf("%s: %s, %v", name, got, err)
		}
	}
	if got, err := FollowLinks(root, "/loop/x"); err == nil {
		t.Errorf("a loop leads to %s", got)
	}
}

// The cache mounts of builds are measured like this, and one of unknown size is removed.
func TestSizeBeneath(t *testing.T) {
	root := t.TempDir()
	err := errors.Join(os.Mkdir(root+"/d", 0o700), os.WriteFile(root+"/d/f", []byte("12345"), 0o600),
		os.Symlink("/proc/self/exe", root+"/link"))
	if err != nil {
		t.Fatal(err)
	}
	var out strings.Builder
	if err := (Request{Do: Size, Root: root, Beneath: true}).run(nil, &out); err != nil || out.String() != "5\n" {
		t.Errorf("the size is %q, want 5: %v", out.String(), err)
	}
}
