package gvisor

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
)

// The parts are installed once for each build, also where the program cannot be linked to, and removed when no
// container uses them.
func TestInstall(t *testing.T) {
	other, err := os.MkdirTemp("/dev/shm", "install-*") // most likely another file system than the program's
	if err != nil {
		skiptest.Lacks(t, "needs a directory in /dev/shm: %v", err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(other) })
	program, err := os.Stat(self)
	if err != nil {
		t.Fatal(err)
	}
	for name, dir := range map[string]string{"same file system": t.TempDir(), "another": other} {
		t.Run(name, func(t *testing.T) {
			command, err := Install(dir)
			if err != nil {
				t.Fatal(err)
			}
			if again, err := Install(dir); err != nil || again != command {
				t.Errorf("a second time: %s, %v", again, err)
			}
			parts := []string{commandName}
			for _, name := range helperNames {
				parts = append(parts, filepath.Join(helpers, name))
			}
			for _, part := range parts {
				info, err := os.Stat(filepath.Join(filepath.Dir(command), part))
				if err != nil || info.Size() != program.Size() || info.Mode()&0o100 == 0 ||
					(!os.SameFile(info, program) && info.Mode()&0o001 == 0) {
					t.Errorf("%s: %v, %v", part, info, err)
				}
			}
			if err := RemoveOthers(dir, map[string]bool{command: true}); err != nil {
				t.Fatal(err)
			}
			if _, err := os.Stat(command); err != nil {
				t.Errorf("removed while in use: %v", err)
			}
			if err := RemoveOthers(dir, nil); err != nil {
				t.Fatal(err)
			}
			if left, err := os.ReadDir(dir); err != nil || len(left) > 0 {
				t.Errorf("left: %v, %v", left, err)
			}
		})
	}
}

// A loss of power can leave both names of the program with an empty file.
func TestInstallReplacesTruncatedProgram(t *testing.T) {
	dir := t.TempDir()
	command, err := Install(dir)
	if err != nil {
		t.Fatal(err)
	}
	sentry := filepath.Join(filepath.Dir(command), helpers, sentryName)
	if err := errors.Join(os.Remove(command), os.Remove(sentry)); err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(os.WriteFile(command, nil, 0o755), os.Link(command, sentry)); err != nil {
		t.Fatal(err)
	}
	if _, err := Install(dir); err != nil {
		t.Fatal(err)
	}
	for _, part := range []string{command, sentry} {
		if info, err := os.Stat(part); err != nil || info.Size() == 0 {
			t.Errorf("%s is still empty: %v", part, err)
		}
	}
}
