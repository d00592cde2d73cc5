package sched

import (
	"slices"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/raft/state"
)

// handOverLook is how often the leader checks whether the replacement of a task on a drained node has found a node.
const handOverLook = time.Second

// handOver keeps a running task on a drained node until its replacement runs, if the service also starts the new task
// first in updates. It reports whether the task should stay for now. It does not wait for a replacement that gets no
// node, crashes repeatedly, or does not run in time, because a drain must empty the node.
func (o *orchestrator) handOver(s *serviceInfo, p state.Place, t *state.Task) bool {
	b := o.b
	if !b.replacedFirst(s, t) {
		return false
	}
	next := successor(s.tasksIn(p), t)
	switch {
	case next == nil:
		b.together()
		b.put(o.newTask(s, p, swarm.TaskStateRunning, 0))
		b.wakePlace(s.id, p, b.now.Add(handOverLook))
		return true
	case next.Status.State == swarm.TaskStateRunning, next.Crashes > freeCrashes:
		return false
	case next.NodeID == "":
		b.wakePlace(s.id, p, b.now.Add(handOverLook))
		return next.Status.Err == ""
	}
	end := b.past(next.CreatedAt).Add(updateTimeout(s.service))
	b.wakePlace(s.id, p, end)
	return end.After(b.now)
}

// replacedFirst reports whether a task that has to leave its node is stopped only after its replacement runs.
func (b *board) replacedFirst(s *serviceInfo, t *state.Task) bool {
	return s.service != nil && s.service.Mode() == state.ModeReplicated &&
		(updateConfig(s.service).Order == swarm.UpdateOrderStartFirst || autoOrder(s.service) && b.stateless(s, t)) &&
		t.Status.State == swarm.TaskStateRunning && !b.lost(t) && b.onDrained(t) &&
		!disconnected(b.nodes[t.NodeID].node) && s.shouldRestart(t) && !b.stopsFirst(s, t) &&
		!b.sets.displaces(t)
}

// inHandOver reports whether a place has two tasks because the older one is being handed over, which is not an update.
func (b *board) inHandOver(s *serviceInfo, tasks []*state.Task) bool {
	return len(tasks) == 2 && b.replacedFirst(s, tasks[0]) && b.specCheck(s).upToDate(tasks[1])
}

// successor returns the newest task of a place that should run instead of t, or nil.
func successor(tasks []*state.Task, t *state.Task) *state.Task {
	for _, n := range slices.Backward(tasks) {
		if live(n) && byAge(n, t) > 0 {
			return n
		}
	}
	return nil
}
