package userns

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
)

// Only the account's lines count, by its name or number.
func TestSubordinate(t *testing.T) {
	file := filepath.Join(t.TempDir(), "subuid")
	if err := os.WriteFile(file, []byte("nobody-else:100000:65536\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	own := Own().UIDs
	if got := subordinate(own, file); len(got) != 1 {
		t.Errorf("another account's range: %v", got)
	}
}

// A process in a namespace with all users of the account removes files that the account itself cannot.
func TestRemoveAll(t *testing.T) {
	if err := Check(); err != nil {
		skiptest.Lacks(t, "this account cannot use user namespaces: %v", err)
	}
	dir := filepath.Join(t.TempDir(), "a")
	if err := os.MkdirAll(filepath.Join(dir, "closed", "b"), 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.Chmod(filepath.Join(dir, "closed"), 0o555); err != nil {
		t.Fatal(err)
	}
	if err := RemoveAll(dir); err != nil {
		t.Fatal(err)
	}
	if _, err := os.Stat(dir); err == nil {
		t.Error("it is still there")
	}
}
