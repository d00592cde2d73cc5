package dispatch

import (
	"fmt"
	"testing"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
)

// leaveRoom gives a node a label that leaves about so many bytes of an entry.
func (f *swarmFixture) leaveRoom(id string, room int) {
	change(f, f.store.View().Node(id), func(n *state.Node) {
		n.Spec.Labels = map[string]string{"text": ""}
		op := state.Op{Action: state.Update, Object: n, Expected: n.Modified}
		data, err := state.Batch{Ops: []state.Op{op}, Time: time.Now()}.Encode(state.Level)
		if err != nil {
			f.t.Fatal(err)
		}
		n.Spec.Labels["text"] = longText(state.MaxBatch - len(data) - room)
	})
}

// Nodes that fail together need not fit into one entry, and a node without room for the message still goes down.
func TestLargeNodesGoDown(t *testing.T) {
	t.Parallel()
	f := newSwarm(t)
	m := f.startManager("m1").lead()
	rooms := map[string]int{"half": state.MaxBatch / 3, "other-half": state.MaxBatch / 3, "full": 20, "brimful": 20}
	for id, room := range rooms {
		f.addNode(id, swarm.NodeRoleWorker)
		if id == "full" {
			change(f, f.store.View().Node(id), func(n *state.Node) { n.Unreached = []string{longText(40)} })
		}
		f.leaveRoom(id, room)
	}
	if err := m.dispatcher.term.markDown(t.Context(), []string{"brimful", "half", "other-half", "full"}); err != nil {
		t.Fatalf("the term ends: %v", err)
	}
	for id := range rooms {
		if got := f.nodeState(id); got != swarm.NodeStateDown && id != "brimful" {
			t.Errorf("%s is %s", id, got)
		}
	}
}

// A node whose facts do not fit keeps its session and says so, until it has room again.
func TestFullNodeKeepsItsSession(t *testing.T) {
	t.Parallel()
	f := newSwarm(t)
	m := f.startManager("m1").lead()
	f.addNode("n1", swarm.NodeRoleWorker)
	f.leaveRoom("n1", 4<<10)
	var facts Facts
	for i := range 100 {
		facts.Volumes = append(facts.Volumes, state.Volume{Name: fmt.Sprint(longText(100), i)})
	}
	s := m.raw("n1")
	s.send(upMessage{Facts: &facts})
	f.becomes("n1", swarm.NodeStateDisconnected)
	if got := f.store.View().Node("n1").Status.Message; got != state.FullNode {
		t.Errorf("the node's message is %q", got)
	}
	change(f, f.store.View().Node("n1"), func(n *state.Node) { n.Spec.Labels = nil })
	s.send(upMessage{Facts: &facts})
	f.becomes("n1", swarm.NodeStateReady)
}
