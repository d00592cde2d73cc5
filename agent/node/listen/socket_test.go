package listen

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// TestLongestPath: a path of the maximum length works, too, although there is no room for a temporary name.
func TestLongestPath(t *testing.T) {
	dir := t.TempDir()
	path := filepath.Join(dir, strings.Repeat("x", maxSocketPath-len(dir)-1))
	ln, err := openUnix(t.Context(), path)
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	if fi, err := os.Stat(path); err != nil || fi.Mode().Perm() != 0o600 {
		t.Errorf("%v, %v", fi, err)
	}
}
