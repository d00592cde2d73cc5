package filesystem

import (
	"os"
	"path/filepath"
	"slices"
	"testing"
)

func TestDirectoryIsNoPattern(t *testing.T) {
	root := t.TempDir()
	names := []string{"node1", "node[1]", "node[", "node*", "node?", `node\1`}
	for _, name := range names {
		for _, entry := range []string{"key", "key.tmp"} {
			if err := os.MkdirAll(filepath.Join(root, name, entry), 0o700); err != nil {
				t.Fatal(err)
			}
		}
	}
	for _, name := range names {
		dir := filepath.Join(root, name)
		want := []string{filepath.Join(dir, "key.tmp")}
		if got, err := Glob(dir, "*.tmp"); err != nil || !slices.Equal(got, want) {
			t.Errorf("in %s: got %q, %v, want %q", name, got, err, want)
		}
	}
}
