package manager

import (
	"context"
	"log/slog"
	"slices"
	"testing"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/feature"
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

// recordingRaft applies each batch to a store, and keeps the view after it.
type recordingRaft struct {
	raftNode
	store *state.Store
	views []state.View
}

func (r *recordingRaft) Propose(_ context.Context, b state.Batch) (uint64, error) {
	index := r.store.Index() + 1
	err := r.store.Apply(index, b)
	r.views = append(r.views, r.store.View())
	return index, err
}

// No node may learn of the level at which paths inherit guards without learning which routes stay open.
func TestLevelRisesWithOpenRoutes(t *testing.T) {
	s := &state.Service{ID: "web"}
	s.Spec.Name = "web"
	s.Spec.Labels = map[string]string{state.LabelWeb: "a.test:80,auth=users a.test/hook:80 b.internal:80"}

	r := &recordingRaft{store: state.New()}
	c := &Cluster{store: r.store, raft: r, log: slog.New(slog.DiscardHandler)}
	swarm := &state.Cluster{ID: "swarm", Level: state.Oldest}
	ops := []state.Op{{Action: state.Create, Object: swarm}, {Action: state.Create, Object: s}}
	if err := c.commit(t.Context(), ops...); err != nil {
		t.Fatal(err)
	}
	c.raiseLevel(t.Context())

	for i, want := range [][]string{nil, {"a.test/hook", "b.internal"}} {
		v := r.views[i]
		web := v.AssignedWeb(s)
		if !slices.Equal(web.Open, want) || web.Inherits != feature.InheritedGuards.At(v.Level()) {
			t.Errorf("at level %d, the nodes get %+v, want the open routes %q", v.Level(), web, want)
		}
	}
}
