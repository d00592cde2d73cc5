package durable

import (
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"
)

func TestOpenFileSystem(t *testing.T) {
	top := t.TempDir()
	pipe := filepath.Join(top, "pipe")
	if err := unix.Mkfifo(pipe, 0o600); err != nil {
		t.Fatal(err)
	}
	for path, want := range map[string]string{top: top, pipe: top, filepath.Join(top, "missing"): ""} {
		got := ""
		if dir, _ := openFileSystem(path); dir != nil {
			got = dir.Name()
			dir.Close()
		}
		if got != want {
			t.Errorf("%s: opened %q, want %q", path, got, want)
		}
	}
}
