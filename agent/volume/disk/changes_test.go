package disk

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"
)

func TestHasChanged(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		do   func(dir string) error
		want bool
	}{
		"nothing": {func(string) error { return nil }, false},
		"a copy with an old time": {func(dir string) error {
			err := os.WriteFile(dir+"/sub/a", []byte("x"), 0o600)
			return errors.Join(err, os.Chtimes(dir+"/sub/a", time.Time{}, time.Unix(1, 0)))
		}, true},
		"a directory's mode": {func(dir string) error { return os.Chmod(dir+"/sub", 0o700) }, false},
		"a write":            {func(dir string) error { return os.WriteFile(dir+"/sub/a", []byte("x"), 0o600) }, true},
		"a removal":          {func(dir string) error { return os.Remove(dir + "/sub/a") }, true},
		"a rename":           {func(dir string) error { return os.Rename(dir+"/sub", dir+"/other") }, true},
	} {
		n, dir := newTestNode(t), makeFiles(t, t.TempDir(), "sub/a")
		start := nextFileTime(t)
		check(t, c.do(dir))

		if got, err := n.HasChanged(t.Context(), nil, []string{dir}, start); got != c.want || err != nil {
			t.Errorf("after %s, HasChanged() = %t, %v, want %t", name, got, err, c.want)
		}
	}
}

func TestHasFiles(t *testing.T) {
	t.Parallel()
	n, dir := newTestNode(t), makeFiles(t, t.TempDir(), "sub/a")

	for _, want := range []bool{true, false} {
		if got, err := n.HasFiles(t.Context(), nil, []string{dir}); got != want || err != nil {
			t.Errorf("HasFiles() = %t, %v, want %t", got, err, want)
		}
		check(t, os.RemoveAll(dir+"/sub/a"))
	}
}

// nextFileTime returns a time that is later than those of all files so far. The kernel's clock for files is coarse.
func nextFileTime(t *testing.T) time.Time {
	file := filepath.Join(t.TempDir(), "clock")
	for now := time.Now(); ; {
		check(t, os.WriteFile(file, []byte("x"), 0o600))
		info, err := os.Stat(file)
		check(t, err)
		if info.ModTime().After(now) {
			return info.ModTime()
		}
	}
}
