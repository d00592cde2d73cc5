package engine

import (
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"testing"

	"github.com/meshswarm/meshswarm/internal/skiptest"
)

// TestInterruptedVolumes: after a crash, a volume has no half copy of an image's files, and no half volume is left.
func TestInterruptedVolumes(t *testing.T) {
	dir := t.TempDir()
	v, err := openVolumes(dir, false, nil, slog.Default())
	if err != nil {
		t.Fatal(err)
	}
	x, err := v.use(t.Context(), "data", "", nil, nil, "container", false)
	if err != nil {
		t.Fatal(err)
	}
	half := func(to string) error { return os.WriteFile(filepath.Join(to, "half"), nil, 0o600) }
	if err := v.fill(x, func(to string) error { return errors.Join(half(to), os.ErrPermission) }); err == nil {
		t.Error("a copy that failed is no error")
	}
	if left, err := os.ReadDir(x.dir); err != nil || len(left) > 0 {
		t.Errorf("left by a copy that failed: %v, %v", left, err)
	}
	x.Filling = true // the engine is killed in the middle of a copy
	if err := errors.Join(half(x.dir), v.saveLocked(x)); err != nil {
		t.Fatal(err)
	}
	if err := os.MkdirAll(filepath.Join(dir, "unfinished", "_data"), 0o700); err != nil {
		t.Fatal(err)
	}
	again, err := openVolumes(dir, false, nil, slog.Default())
	if err != nil {
		t.Fatal(err)
	}
	if left, err := os.ReadDir(again.all["data"].dir); err != nil || len(left) > 0 {
		t.Errorf("left in the volume: %v, %v", left, err)
	}
	if _, err := os.Stat(filepath.Join(dir, "unfinished")); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("half a volume is left: %v", err)
	}
	if err := again.fill(again.all["data"], half); err != nil || !again.all["data"].Filled {
		t.Errorf("the next container does not fill the volume: %v", err)
	}
}

// A volume of which anything has gone to a recorded owner needs the range of IDs, even if its container runs as root.
func TestAdoptionForRoot(t *testing.T) {
	if os.Getuid() != 0 {
		skiptest.Lacks(t, "root, to give files away")
	}
	for given, want := range map[string]bool{"": false, ".": true, "a/b": true} {
		dir := t.TempDir()
		v, err := openVolumes(dir, false, nil, slog.Default())
		if err != nil {
			t.Fatal(err)
		}
		x, err := v.use(t.Context(), "data", "", nil, nil, "container", false)
		if err != nil {
			t.Fatal(err)
		}
		x.Owner = &owner{}
		err = v.adopt("data", nil, func(dir string, _ []string, _ owner) error {
			if err := os.MkdirAll(filepath.Join(dir, "a/b"), 0o700); err != nil || given == "" {
				return err
			}
			return os.Chown(filepath.Join(dir, given), 999, 0)
		})
		if got := hasRealOwners(dir); err != nil || got != want {
			t.Errorf("%q is given away: real owners %t, want %t: %v", given, got, want, err)
		}
	}
}
