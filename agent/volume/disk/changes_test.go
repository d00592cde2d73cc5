package disk

import (
	"io/fs"
	"os"
	"path/filepath"
	"testing"
	"time"
)

func TestHasChanged(t *testing.T) {
	t.Parallel()
	start := time.Now().Add(-time.Minute)

	for name, c := range map[string]struct {
		do   func(dir string) error
		want bool
	}{
		"nothing":      {func(string) error { return nil }, false},
		"another mode": {func(dir string) error { return os.Chmod(dir+"/sub/a", 0o600) }, false},
		"a write":      {func(dir string) error { return os.WriteFile(dir+"/sub/a", []byte("x"), 0o600) }, true},
		"a removal":    {func(dir string) error { return os.Remove(dir + "/sub/a") }, true},
		"a rename":     {func(dir string) error { return os.Rename(dir+"/sub", dir+"/other") }, true},
	} {
		n, dir := newTestNode(t), makeFiles(t, t.TempDir(), "sub/a")
		check(t, filepath.WalkDir(dir, func(path string, _ fs.DirEntry, _ error) error {
			return os.Chtimes(path, time.Time{}, start.Add(-time.Second))
		}))
		check(t, c.do(dir))

		if got, err := n.HasChanged(t.Context(), nil, []string{dir}, start); got != c.want || err != nil {
			t.Errorf("after %s, HasChanged() = %t, %v, want %t", name, got, err, c.want)
		}
	}
}
