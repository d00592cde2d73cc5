package manager

import (
	"testing"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/raft/state"
)

// The swarm's level rises when the last node runs a program that knows it, or is gone. Nodes that are down count.
func TestLevelRises(t *testing.T) {
	const next = state.Level + 1
	node := func(id string, level int, is swarm.NodeState) state.Op {
		n := &state.Node{ID: id, Status: swarm.NodeStatus{State: is}}
		state.SetProgram(&n.Description, state.Program{Level: level})
		return state.Op{Action: state.Create, Object: n}
	}
	upgraded := node("a", next, swarm.NodeStateReady)

	for _, c := range []struct {
		name        string
		nodes       []state.Op
		limit, want int
	}{
		{"all are upgraded", []state.Op{upgraded}, next, next},
		{"the leader is not", []state.Op{upgraded}, state.Level, state.Level},
		{"one is not", []state.Op{upgraded, node("b", state.Level, swarm.NodeStateReady)}, next, state.Level},
		{"one is down", []state.Op{upgraded, node("b", state.Level, swarm.NodeStateDown)}, next, state.Level},
	} {
		store := state.New()
		if err := store.Apply(1, state.Batch{Ops: c.nodes}); err != nil {
			t.Fatal(err)
		}
		if got := commonLevel(store.View(), c.limit); got != c.want {
			t.Errorf("%s: level %d, want %d", c.name, got, c.want)
		}
	}
}
