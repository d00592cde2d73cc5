package agent

import (
	"testing"

	"github.com/meshswarm/meshswarm/raft/state"
)

func TestReadLastMembership(t *testing.T) {
	if got := ReadLastMembership(t.TempDir()); got != (LastMembership{}) {
		t.Errorf("an empty folder: %+v", got)
	}
	p := lostManager(t)
	nodes := map[string]state.AssignedNode{"a": {ControlAddr: "a:2377"}, "b": {ControlAddr: "b:2377"}, "w": {}}
	if err := saveAssignments(p.settings.DataDir, p.seal, state.Assignments{Nodes: nodes}); err != nil {
		t.Fatal(err)
	}
	want := LastMembership{NodeID: p.identity.get().NodeID(), Manager: true, Managers: 2, Nodes: 3}
	if got := ReadLastMembership(p.settings.DataDir); got != want {
		t.Errorf("one of two managers: %+v", got)
	}
}
