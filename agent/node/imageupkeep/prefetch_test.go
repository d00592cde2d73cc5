package imageupkeep

import (
	"fmt"
	"slices"
	"testing"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/raft/rafttest"
	"github.com/meshswarm/meshswarm/state"
)

func TestOutdatedNodes(t *testing.T) {
	spec := func(image string, constraints ...string) swarm.TaskSpec {
		return swarm.TaskSpec{
			ContainerSpec: &swarm.ContainerSpec{Image: image}, Placement: &swarm.Placement{Constraints: constraints},
		}
	}
	s := &state.Service{ID: "s", SpecVersion: 3}
	s.Spec.Name, s.Spec.TaskTemplate = "web", spec("web:new")
	batch := state.Batch{Ops: []state.Op{{Action: state.Create, Object: s}}}
	add := func(o state.Object) { batch.Ops = append(batch.Ops, state.Op{Action: state.Create, Object: o}) }
	for i, r := range []swarm.TaskSpec{spec("web:old", "node.role==worker"), spec("web:old"), spec("web:new")} {
		add(&state.Revision{ServiceID: "s", SpecVersion: uint64(i + 1), Spec: r})
	}
	for i, task := range []struct {
		node    string
		version uint64
		is      swarm.TaskState
	}{
		{"second", 2, swarm.TaskStateRunning},
		{"first", 2, swarm.TaskStateRunning},
		{"first", 2, swarm.TaskStateRunning},
		{"of another placement", 1, swarm.TaskStateRunning},
		{"up to date", 3, swarm.TaskStateRunning},
		{"with an ended task", 2, swarm.TaskStateFailed},
	} {
		add(&state.Task{
			ID: fmt.Sprint(i), ServiceID: "s", NodeID: task.node, SpecVersion: task.version, Slot: 10 - i,
			DesiredState: swarm.TaskStateRunning, Status: swarm.TaskStatus{State: task.is},
		})
	}
	store := state.New()
	if _, err := rafttest.NewProposer(store).Propose(t.Context(), batch); err != nil {
		t.Fatal(err)
	}
	if got := outdatedNodes(store.View(), s); !slices.Equal(got, []string{"first", "second"}) {
		t.Errorf("%q", got)
	}
}
