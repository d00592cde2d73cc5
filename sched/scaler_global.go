package sched

import (
	"slices"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
)

// reconcileNodes creates and removes the tasks of a global service or job, on nodes that have changed or where one of
// its tasks has.
func (sc *scaler) reconcileNodes(s *serviceInfo, places []state.Place) {
	for _, p := range places {
		if n := sc.b.nodes[p.NodeID]; n == nil || n.node == nil {
			sc.removePlace(s, p)
			continue
		}
		switch sc.assessor.coverage(s, p.NodeID) {
		case unwanted:
			for _, t := range s.tasksIn(p) {
				if live(t) && !sc.adopter.awaitsNode(s, t) {
					sc.draft.together()
					sc.draft.setDesired(t, sc.unwantedState(s, t))
				}
			}
		case wanted:
			if s.occupancy(p) == vacant {
				sc.draft.together()
				sc.draft.put(sc.nextTask(s, p))
			}
		}
	}
}

// unwantedState returns the desired state of a task whose node needs none. A task that has only waited for the node's
// answer about a path leaves no trace, so that it counts neither as a failure nor as the node's one run.
func (sc *scaler) unwantedState(s *serviceInfo, t *state.Task) swarm.TaskState {
	if preassigned(t) && len(s.revision().sourcesElsewhere(sc.b.nodes[t.NodeID].node)) > 0 {
		return swarm.TaskStateRemove
	}
	return swarm.TaskStateShutdown
}

// nextTask creates a task on a node without one. The task does not start before its predecessor has stopped and the
// delay of the restart policy is over.
func (sc *scaler) nextTask(s *serviceInfo, p state.Place) *state.Task {
	past := slices.DeleteFunc(slices.Clone(s.tasksIn(p)),
		func(t *state.Task) bool { return t.Iteration != s.iteration() })
	if len(past) == 0 {
		return sc.factory.forPlace(s, p, s.goal(), 0)
	}
	return sc.factory.forPlace(s, p, swarm.TaskStateReady, s.crashesAfter(past[len(past)-1]))
}
