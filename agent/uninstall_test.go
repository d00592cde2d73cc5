package agent

import (
	"testing"

	"github.com/meshswarm/meshswarm/agent/node/datadir"
	"github.com/meshswarm/meshswarm/state"
)

func TestReadLastMembership(t *testing.T) {
	if got := ReadLastMembership(t.TempDir()); got != (LastMembership{}) {
		t.Errorf("an empty directory: %+v", got)
	}
	m := lostManager(t)
	id := m.identity.get()
	nodes := map[string]state.AssignedNode{
		id.NodeID(): {Hostname: "a", ControlAddr: "a:2377"}, "b": {ControlAddr: "b:2377"}, "w": {},
	}
	if err := datadir.AssignmentsSaver(m.settings.DataDir, m.seal)(state.Assignments{Nodes: nodes}); err != nil {
		t.Fatal(err)
	}
	want := LastMembership{
		NodeID: id.NodeID(), SwarmID: id.SwarmID(), Hostname: "a", Manager: true, Managers: 2, Nodes: 3,
	}
	if got := ReadLastMembership(m.settings.DataDir); got != want {
		t.Errorf("one of two managers: %+v", got)
	}
}
