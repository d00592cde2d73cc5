package raft

import (
	"path/filepath"
	"testing"

	"github.com/meshswarm/meshswarm/raft/state"
)

// A program for version 0.1 can still make a state for a sole manager.
func TestOldNames(t *testing.T) {
	store, dir := state.New(), filepath.Join(t.TempDir(), "raft")
	if err := store.Apply(NextEpoch(0), nodeBatch("a")); err != nil {
		t.Fatal(err)
	}
	for range 2 {
		if err := Plant(Sole{NodeID: "a", Addr: "a:1", Dir: dir, Sealer: plainSealer{}}, store); err != nil {
			t.Fatal(err)
		}
	}
	if old := Beside(dir)[2]; !Exists(dir) || !Exists(old) {
		t.Errorf("%s or %s has no state", dir, old)
	}
}
