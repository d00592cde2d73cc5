package project

import (
	"path/filepath"
	"syscall"
	"testing"
)

// Opening a named pipe would wait for a writer, and reading it would take data from the task that it is meant for.
func TestNamedPipeOnNodeIsNotOpened(t *testing.T) {
	pipe := filepath.Join(t.TempDir(), "audio")
	if err := syscall.Mkfifo(pipe, 0o644); err != nil {
		t.Fatal(err)
	}
	a, p := &adapter{Project: emptyProject(), repositories: map[string]*repository{}}, &place{}
	a.Dir, p.Source, p.writes = filepath.Dir(pipe), pipe, true
	if digest := a.digestOf(p); digest != "" {
		t.Errorf("a named pipe has the digest %s", digest)
	}
}
