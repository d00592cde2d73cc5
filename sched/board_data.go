package sched

import (
	"fmt"
	"iter"
	"slices"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
)

// boardTasks implements locality.Tasks.
type boardTasks struct{ b *board }

func (x boardTasks) Live(serviceID string) (tasks []*state.Task) {
	for _, t := range x.b.liveTasks(serviceID) {
		tasks = append(tasks, t.Task)
	}
	return tasks
}

func (x boardTasks) DiskUsers(t *state.Task) []*state.Task {
	return x.b.services[t.ServiceID].diskUsers(t)
}

func (x boardTasks) On(nodeID string) iter.Seq[*state.Task] {
	return func(yield func(*state.Task) bool) {
		for _, t := range x.b.nodes[nodeID].tasks {
			if !yield(t.Task) {
				return
			}
		}
	}
}

// diskUsers returns the tasks whose volumes t inherits, the most recent last: the hooks that ran for its slot, and then
// the tasks of that slot.
func (s *serviceInfo) diskUsers(t *state.Task) []*state.Task {
	own := s.tasksIn(state.PlaceOf(t.Slot, t.NodeID))
	ran := s.tasksIn(state.HookPlace)
	if len(ran) == 0 {
		return own
	}
	return append(slices.DeleteFunc(slices.Clone(ran), func(o *state.Task) bool { return o.Slot != t.Slot }), own...)
}

// boardOfSpecs returns a board with a service for each spec, and their revisions in the same order.
func boardOfSpecs(specs []swarm.ServiceSpec) (b *board, revisions []*revisionInfo) {
	b = newBoard(state.New().View(), time.Time{})
	for i, spec := range specs {
		id := fmt.Sprint(i)
		b.set(&state.Service{ID: id, Spec: spec})
		b.set(&state.Revision{ServiceID: id, Spec: state.TaskSpecOf(&spec), Endpoint: spec.EndpointSpec})
		revisions = append(revisions, b.services[id].revision())
	}
	return b, revisions
}
