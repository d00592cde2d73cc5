package manager

import (
	"context"
	"errors"
	"log/slog"
	"testing"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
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

func TestBackupsRememberTheUpgrade(t *testing.T) {
	for name, c := range map[string]struct {
		level         int
		volumes, want bool
	}{
		"with volumes":    {level: state.Oldest, volumes: true, want: true},
		"without volumes": {level: state.Oldest},
		"a later upgrade": {level: state.Level, volumes: true},
	} {
		old := &state.Cluster{Level: c.level, Backups: &state.Backups{Volumes: c.volumes}}

		got := atLevel(old, c.level+1, time.Now()).Backups.Upgraded
		if got.IsZero() == c.want {
			t.Errorf("%s: Upgraded = %v, want a time: %t", name, got, c.want)
		}
	}
}

// leadingRaft is the raft of a leader that has caught up.
type leadingRaft struct{ raftNode }

func (leadingRaft) Serves() bool { return true }

// A change of sites before the migration would count as one from before guards were inherited, and stay open.
func TestLeaderServesOnlyMigratedSwarm(t *testing.T) {
	for level, want := range map[int]bool{state.Oldest - 1: false, state.Oldest: true} {
		c := &Cluster{store: storeAt(t, level), raft: leadingRaft{}}
		if got := c.IsLeader(); got != want {
			t.Errorf("with a swarm of level %d, IsLeader() = %t, want %t", level, got, want)
		}
	}
}

func TestFailedMigrationOfTheLevelEndsTheTerm(t *testing.T) {
	errFull := errors.New("the disk is full")
	for level, want := range map[int]error{state.Oldest - 1: errFull, state.Oldest: nil} {
		m := &Manager{store: storeAt(t, level)}
		m.Logger = slog.New(slog.DiscardHandler)
		m.Migrate = func(context.Context, *state.Store, state.Propose) error { return errFull }

		if err := m.migrate(t.Context()); !errors.Is(err, want) {
			t.Errorf("with a swarm of level %d, a failed migration returns %v, want %v", level, err, want)
		}
	}
}

func storeAt(t *testing.T, level int) *state.Store {
	t.Helper()
	store := state.New()
	create := state.Op{Action: state.Create, Object: &state.Cluster{ID: "swarm", Level: level}}
	if err := store.Apply(1, state.Batch{Ops: []state.Op{create}}); err != nil {
		t.Fatal(err)
	}
	return store
}
