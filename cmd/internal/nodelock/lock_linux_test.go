package nodelock

import (
	"encoding/json"
	"math"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/meshswarm/meshswarm/internal/testing/flocktest"
)

// If the file system fails to lock, a directory is in use only while its owner's process exists.
func TestLastOwnerWithoutLocks(t *testing.T) {
	flocktest.Refuse(t, flocktest.Any, syscall.ENOLCK)
	dir := t.TempDir()
	for pid, want := range map[int]bool{os.Getpid(): true, math.MaxInt32: false} {
		text, _ := json.Marshal(Owner{PID: pid})
		if err := os.WriteFile(filepath.Join(dir, "lock"), text, 0o600); err != nil {
			t.Fatal(err)
		}
		if by, err := LastOwner(dir); err != nil || by.Locked != want {
			t.Errorf("%+v, %v", by, err)
		}
	}
}
