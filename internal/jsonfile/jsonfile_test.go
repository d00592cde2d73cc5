package jsonfile

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"testing"
)

func TestFailedWriteKeepsTheFile(t *testing.T) {
	dir := t.TempDir()
	path, got := filepath.Join(dir, "f.json"), 0
	if err := Read(path, &got); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("read a missing file: %v", err)
	}
	if err := errors.Join(Write(path, 1), Write(path, 2)); err != nil {
		t.Fatal(err)
	}
	if Write(path, func() {}) == nil {
		t.Error("a function was written")
	}
	if err := Read(path, &got); err != nil || got != 2 {
		t.Errorf("read %d, %v", got, err)
	}
	if files, _ := os.ReadDir(dir); len(files) != 1 {
		t.Errorf("the directory has %v", files)
	}
}
