package sched

import (
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/raft/state"
)

// reconcileSingle removes a task without a service once it has ended, because it has no successor and needs no history.
// It reports whether s stands for such a task.
func (o *orchestrator) reconcileSingle(s *serviceInfo) bool {
	found := false
	for _, p := range sortedPlaces(s.places) {
		for _, t := range s.tasksIn(p) {
			found = found || t.Single()
			if t.Single() && state.Terminal(t.Status.State) {
				o.b.together()
				o.b.setDesired(t, swarm.TaskStateRemove)
			}
		}
	}
	if found {
		clear(s.touched)
	}
	return found
}
