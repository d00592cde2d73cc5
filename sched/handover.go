package sched

import (
	"slices"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/raft/state"
)

// pollInterval is how often the leader checks on something whose change does not mark the place that waits for it.
const pollInterval = time.Second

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

// replacedFirst reports whether a task that has to leave its node is stopped only after its replacement runs.
func (b *board) replacedFirst(s *serviceInfo, t *state.Task) bool {
	if s.service == nil || s.service.Mode() != state.ModeReplicated {
		return false
	}
	if t.Status.State != swarm.TaskStateRunning || b.lost(t) || !b.onDrained(t) {
		return false
	}
	if disconnected(b.nodes[t.NodeID].node) || b.sets.displaces(t) {
		return false
	}
	if !s.shouldRestart(t) || b.stopsFirst(s, t) {
		return false
	}
	if updateConfig(s.service).Order == swarm.UpdateOrderStartFirst {
		return true
	}
	return autoOrder(s.service) && b.stateless(s, t)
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
