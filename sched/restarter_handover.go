package sched

import (
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
)

// handOver keeps a running task on a drained node until its replacement runs, if the service also starts the new task
// first in updates. It reports whether the task should stay for now. It does not wait for a replacement that gets no
// node, crashes repeatedly, or does not run in time, because a drain must empty the node.
func (rs *restarter) handOver(s *serviceInfo, p state.Place, t *state.Task) bool {
	b := rs.b
	if !rs.order.replacedFirst(s, t) {
		return false
	}
	next := successor(s.tasksIn(p), t)
	switch {
	case next == nil:
		rs.draft.together()
		rs.draft.put(rs.factory.forPlace(s, p, swarm.TaskStateRunning, 0))
		b.wakePlace(s.id, p, b.now.Add(pollInterval))
		return true
	case next.Status.State == swarm.TaskStateRunning, next.Crashes > freeCrashes:
		return false
	case next.NodeID == "":
		b.wakePlace(s.id, p, b.now.Add(pollInterval))
		return next.Status.Err == ""
	}
	end := b.past(next.CreatedAt).Add(updateTimeout(s.service))
	b.wakePlace(s.id, p, end)
	return end.After(b.now)
}
