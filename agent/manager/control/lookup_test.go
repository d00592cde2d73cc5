package control

import (
	"testing"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
)

func TestFindWorkingNode(t *testing.T) {
	const down, ready = swarm.NodeStateDown, swarm.NodeStateReady
	var batch state.Batch
	for _, c := range []struct {
		id, name string
		state    swarm.NodeState
	}{
		{"old", "replaced", down}, {"new", "replaced", ready}, {"a", "twin", ready}, {"b", "twin", ready},
		{"c", "lost", down}, {"d", "old", ready},
	} {
		n := &state.Node{ID: c.id}
		n.Description.Hostname, n.Status.State = c.name, c.state
		batch.Ops = append(batch.Ops, state.Op{Action: state.Create, Object: n})
	}
	store := state.New()
	if err := store.Apply(1, batch); err != nil {
		t.Fatal(err)
	}
	for term, want := range map[string]string{"replaced": "new", "twin": "", "lost": "c", "old": "old"} {
		n, err := FindWorkingNode(store.View(), term)
		if (err != nil) != (want == "") || (err == nil && n.ID != want) {
			t.Errorf("%s: %v, %v; want %q", term, n, err, want)
		}
	}
}
