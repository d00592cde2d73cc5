package engine

import (
	"errors"
	"os"
	"testing"
)

// A container whose record did not reach the disk does not keep the engine from starting.
func TestLoadAfterLossOfPower(t *testing.T) {
	rt := &runtimes{dir: engineDir(t.TempDir())}
	dir := rt.dir.path("c", "0123456789ab")
	if err := errors.Join(os.MkdirAll(dir, 0o700), os.WriteFile(dir+"/container.json", nil, 0o600)); err != nil {
		t.Fatal(err)
	}
	if err := (&containerTable{runtimes: rt}).load(nil); err != nil {
		t.Fatal(err)
	}
	if _, err := os.Stat(dir); err == nil {
		t.Error("its directory is left")
	}
}
