package sched

import (
	"slices"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/raft/state"
)

// coverage is what a global service or job needs on a node.
type coverage int

const (
	unwanted coverage = iota // no task
	kept                     // the task that it has, but no new one
	wanted                   // a task
)

// coverage returns what a global service or job needs on a node.
func (b *board) coverage(s *serviceInfo, node string) coverage {
	n := b.nodes[node]
	switch {
	case n == nil, n.node == nil, down(n.node):
		return unwanted
	case n.node.Spec.Availability == swarm.NodeAvailabilityDrain, !s.revision().placeable(n.node):
		return unwanted
	case disconnected(n.node):
		return kept // nothing else can run there either
	case n.node.Leaving:
		return unwanted
	case coverageBySources(s, n.node) != wanted:
		return coverageBySources(s, n.node)
	case n.node.Spec.Availability == swarm.NodeAvailabilityPause, s.service.Idle():
		return kept
	case s.service.Mode() == state.ModeGlobalJob && n.node.Status.State != swarm.NodeStateReady:
		return kept
	}
	return wanted
}

// reconcileNodes creates and removes the tasks of a global service or job, on nodes that have changed or where one of
// its tasks has.
func (o *orchestrator) reconcileNodes(s *serviceInfo, places []state.Place) {
	b := o.b
	for _, p := range places {
		if n := b.nodes[p.NodeID]; n == nil || n.node == nil {
			o.removePlace(s, p)
			continue
		}
		switch b.coverage(s, p.NodeID) {
		case unwanted:
			for _, t := range s.tasksIn(p) {
				if live(t) && !b.awaitsNode(s, t) {
					b.together()
					b.setDesired(t, b.unwantedState(s, t))
				}
			}
		case wanted:
			if s.occupancy(p) == vacant {
				b.together()
				b.put(o.next(s, p))
			}
		}
	}
}

// unwantedState returns the desired state of a task whose node needs none. A task that has only waited for the node's
// answer about a path leaves no trace, so that it counts neither as a failure nor as the node's one run.
func (b *board) unwantedState(s *serviceInfo, t *state.Task) swarm.TaskState {
	if preassigned(t) && len(s.revision().sourcesElsewhere(b.nodes[t.NodeID].node)) > 0 {
		return swarm.TaskStateRemove
	}
	return swarm.TaskStateShutdown
}

// next creates a task on a node without one. The task does not start before its predecessor has stopped and the delay
// of the restart policy is over.
func (o *orchestrator) next(s *serviceInfo, p state.Place) *state.Task {
	past := slices.DeleteFunc(slices.Clone(s.tasksIn(p)),
		func(t *state.Task) bool { return t.Iteration != s.iteration() })
	if len(past) == 0 {
		return o.newTask(s, p, s.goal(), 0)
	}
	return o.newTask(s, p, swarm.TaskStateReady, s.crashesAfter(past[len(past)-1]))
}
