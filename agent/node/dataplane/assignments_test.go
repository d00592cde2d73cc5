package dataplane

import (
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/node/datadir"
	"github.com/meshswarm/meshswarm/mesh"
	"github.com/meshswarm/meshswarm/netstack"
	"github.com/meshswarm/meshswarm/sched/assign"
	"github.com/meshswarm/meshswarm/state"
)

// recorded are assignments that only record what they would apply.
type recorded struct {
	*Assignments
	order  []string
	tables *netstack.Tables
	peers  []mesh.Peer
	tasks  map[string]state.AssignedTask
	saved  state.Assignments
}

func newRecorded() *recorded {
	r := &recorded{}
	r.Assignments = newAssignments(assignmentsConfig{
		nodeID: "n1",
		tables: func(t *netstack.Tables) { r.tables, r.order = t, append(r.order, "tables") },
		peers:  func(p []mesh.Peer) error { r.peers, r.order = p, append(r.order, "peers"); return nil },
		tasks:  func(t map[string]state.AssignedTask) { r.tasks, r.order = t, append(r.order, "tasks") },
		save:   func(a state.Assignments) error { r.saved, r.order = a, append(r.order, "save"); return nil },
		log:    slog.New(slog.DiscardHandler),
	})
	return r
}

// A task must be on disk before it runs, and its packets must have a path before it starts.
func TestAssignmentsOrder(t *testing.T) {
	r := newRecorded()
	a := sample(t).Assignments
	a.Tasks = map[string]state.AssignedTask{"w1": {Task: state.Task{ID: "w1"}}}
	r.Assign(a, func() { r.order = append(r.order, "in force") })
	want := []string{"tables", "peers", "in force", "save", "tasks"}
	if len(r.order) != len(want) {
		t.Fatalf("order %v, want %v", r.order, want)
	}
	for i := range want {
		if r.order[i] != want[i] {
			t.Fatalf("order %v, want %v", r.order, want)
		}
	}
	if len(r.saved.Tasks) != 1 || len(r.tasks) != 1 || len(r.peers) != 1 || len(r.tables.Networks) != 2 {
		t.Errorf("saved %d tasks, told of %d tasks, %d peers, %d networks", len(r.saved.Tasks), len(r.tasks),
			len(r.peers), len(r.tables.Networks))
	}
	select {
	case <-r.synced:
	default:
		t.Error("the first assignments of a session do not count as synced")
	}
}

// In a large swarm, nearly all updates are about other nodes' tasks, and each would wake all of this node's.
func TestWorkerGetsOnlyItsOwnChanges(t *testing.T) {
	task := state.Assignments{Tasks: map[string]state.AssignedTask{"t": {}}}
	r, set := newRecorded(), assign.NewSet()
	for _, step := range []struct {
		name  string
		delta state.Delta
		wakes bool
	}{
		{"nothing at first", state.Delta{Full: true}, true},
		{"a task", state.Delta{Set: task}, true},
		{"an endpoint", state.Delta{Set: state.Assignments{Endpoints: map[string]state.Endpoint{"e": {}}}}, false},
		{"a service", state.Delta{Set: state.Assignments{Services: map[string]state.AssignedService{"s": {}}}}, false},
		{"a resumed session", state.Delta{}, false},
		{"a network", state.Delta{Set: state.Assignments{Networks: map[string]state.AssignedNetwork{"n": {}}}}, true},
		{"a volume set", state.Delta{Set: state.Assignments{VolumeSets: map[string]state.VolumeSet{"v": {}}}}, true},
		{"a changed task", state.Delta{Set: task}, true},
		{"a removed task", state.Delta{Remove: state.Removals{Tasks: []string{"t"}}}, true},
	} {
		a, err := set.Apply(step.delta)
		if err != nil {
			t.Fatal(err)
		}
		r.order = nil
		r.Assign(a, func() {})
		if woken := slices.Contains(r.order, "tasks"); woken != step.wakes {
			t.Errorf("%s: the worker was called: %v, want %v", step.name, woken, step.wakes)
		}
	}
}

// A node that was removed carries nothing any more, now and after a restart.
func TestAssignmentsClear(t *testing.T) {
	r := newRecorded()
	r.Assign(sample(t).Assignments, func() {})
	path := filepath.Join(t.TempDir(), datadir.Assignments)
	if err := os.WriteFile(path, []byte("sealed"), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := r.Clear(path); err != nil {
		t.Fatal(err)
	}
	if len(r.tables.Networks) != 0 || len(r.tables.Ports) != 0 || len(r.peers) != 0 || len(r.tasks) != 0 {
		t.Errorf("left: %+v, %d peers, %d tasks", r.tables, len(r.peers), len(r.tasks))
	}
	if _, err := os.Stat(path); !os.IsNotExist(err) {
		t.Errorf("assignments on disk: %v", err)
	}
	if err := r.Clear(path); err != nil {
		t.Errorf("a second time: %v", err)
	}
}

// After a loss of power, a task that was stopped must not look like one that should run.
func TestOrderToStopIsSavedFirst(t *testing.T) {
	r := newRecorded()
	for _, step := range []struct {
		desired swarm.TaskState
		saved   bool
	}{
		{swarm.TaskStateReady, true},
		{swarm.TaskStateRunning, false},
		{swarm.TaskStateShutdown, true},
		{swarm.TaskStateRemove, false},
	} {
		a := sample(t).Assignments
		a.Tasks = map[string]state.AssignedTask{"w1": {Task: state.Task{ID: "w1", DesiredState: step.desired}}}
		r.order = nil
		r.Assign(a, func() {})
		if slices.Contains(r.order, "save") != step.saved {
			t.Errorf("desired state %s: steps %v, want a save: %v", step.desired, r.order, step.saved)
		}
	}
}
