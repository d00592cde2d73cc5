package sched

import (
	"slices"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/raft/state"
)

// A node that is down may only be silent. So its tasks are replaced, but not told to stop (state.Task.Unreachable)
// until a replacement runs. If the node returns before that, they are adopted. This needs no rule about which tasks can
// run elsewhere: the replacements of the others find no node.

const (
	// jobPatience is how long a job's task waits for its node before it counts as lost.
	jobPatience = time.Minute
	// firstReports is how long a node that has returned takes to report the tasks that have ended.
	firstReports = 2 * time.Second
	// reportsDue is how long after the start of a term the nodes have to report what happened without a leader.
	reportsDue = 10 * time.Second
)

// informed returns a deadline, or the later time at which this leader has the reports that may be missing.
func (b *board) informed(deadline time.Time) time.Time {
	return later(deadline, b.since.Add(reportsDue))
}

// silent reports whether a task may still run on a node that is down, and could go on if that returns.
func (b *board) silent(t *state.Task) bool {
	n := b.nodeOfTask(t)
	if n == nil || !down(n) {
		return false
	}
	return usesNode(t) && !b.sets.displaces(t)
}

// reached reports whether the swarm has a level.
func (b *board) reached(level int) bool { return b.cluster != nil && b.cluster.Level >= level }

// level returns the swarm's level, or 0 while there is no swarm.
func (b *board) level() int {
	if b.cluster == nil {
		return 0
	}
	return b.cluster.Level
}

// abandon takes a task out of its place. One that may be running on a silent node is not told to stop yet.
func (b *board) abandon(t *state.Task) *state.Task {
	mayGoOn := b.silent(t) && t.DesiredState != swarm.TaskStateReady && !b.onDrained(t)
	if !mayGoOn || !b.reached(state.UnreachableLevel) {
		return b.setDesired(t, swarm.TaskStateShutdown)
	}
	c := *t
	c.Unreachable = true
	b.tasks[t.ID].back = time.Time{}
	b.put(&c)
	return &c
}

// awaitsNode reports whether a job's task keeps its place although its node is down. One that would not be tried again
// keeps it for good if no other node could do the job's later runs.
func (b *board) awaitsNode(s *serviceInfo, t *state.Task) bool {
	if t.DesiredState != swarm.TaskStateComplete || !b.silent(t) || b.onDrained(t) {
		return false
	}
	if end := b.informed(b.past(b.nodes[t.NodeID].node.Down).Add(jobPatience)); end.After(b.now) {
		b.wakePlace(s.id, t.Place(), end)
		return true
	}
	return t.Slot > 0 && !s.shouldRestart(t) && b.confined(s, b.tasks[t.ID])
}

// confined reports whether a task's data or constraints exclude all other nodes.
func (b *board) confined(s *serviceInfo, t *taskInfo) bool {
	if _, limited := state.VolumeWait(s.service); !limited && b.hasData(t) {
		return true
	}
	for id, n := range b.nodes {
		if id == t.NodeID || n.node == nil {
			continue
		}
		if s.revision().placeable(n.node) && len(s.revision().sourcesElsewhere(n.node)) == 0 {
			return false
		}
	}
	return true
}

// hasData reports whether a task has files on its node that its successors would follow.
func (b *board) hasData(t *taskInfo) bool {
	return t.rev != nil && b.data.HasDataOn(b.nodeOfTask(t.Task), t.rev.data, t.Task)
}

// revisit decides about the unreachable tasks of a place: each is told to stop, is adopted, or goes on waiting.
func (o *orchestrator) revisit(s *serviceInfo, p state.Place) {
	b := o.b
	for _, t := range s.tasksIn(p) {
		if !t.Unreachable || !b.tasks[t.ID].Unreachable {
			continue
		}
		b.together()
		switch n := b.nodes[t.NodeID].node; {
		case n == nil || b.onDrained(t) || b.superseded(s, t):
			b.setDesired(t, swarm.TaskStateShutdown)
		case down(n):
			b.tasks[t.ID].back = time.Time{}
		case !b.unconfirmed(s, b.tasks[t.ID]):
			o.adopt(s, t)
		}
	}
}

// unconfirmed reports whether it is too early to withdraw a replacement that is starting elsewhere: the task's node is
// back, but may be about to report that it has rebooted. The task has its traffic meanwhile.
func (b *board) unconfirmed(s *serviceInfo, t *taskInfo) bool {
	next := successor(s.tasksIn(t.Place()), t.Task)
	startsElsewhere := next != nil && next.NodeID != "" && next.NodeID != t.NodeID
	if !startsElsewhere || state.Terminal(t.Status.State) {
		return false
	}
	if disconnected(b.nodes[t.NodeID].node) {
		return true
	}
	if t.back.IsZero() {
		t.back = b.now
	}
	end := t.back.Add(firstReports)
	if end.After(b.now) {
		b.wakePlace(s.id, t.Place(), end)
	}
	return end.After(b.now)
}

// superseded reports whether another task has taken the place of an unreachable one for good. If that has data, it is
// enough that its replacement has got a node: the place's data is where its last task was.
func (b *board) superseded(s *serviceInfo, t *state.Task) bool {
	if r := b.tasks[t.ID].rev; r != nil && b.data.Left(r.data, t) {
		return true
	}
	ended := state.Terminal(t.Status.State) && !done(t)
	if ended && b.lost(t) {
		return true
	}
	return slices.ContainsFunc(s.tasksIn(t.Place()), func(n *state.Task) bool {
		switch {
		case byAge(n, t) <= 0, n.DesiredState == swarm.TaskStateRemove:
			return b.replaces(s, n, t)
		case !n.RunningAt.IsZero(), n.Status.State == swarm.TaskStateRunning, done(n):
			return true
		case ended && live(n):
			return true
		}
		return n.NodeID != "" && n.NodeID != t.NodeID && b.hasData(b.tasks[t.ID])
	})
}

// adopt gives a task its place back, and withdraws its replacements.
func (o *orchestrator) adopt(s *serviceInfo, t *state.Task) {
	for _, n := range s.tasksIn(t.Place()) {
		alsoReturns := n.Unreachable && n.NodeID == t.NodeID
		if byAge(n, t) > 0 && !alsoReturns {
			o.b.setDesired(n, swarm.TaskStateRemove)
		}
	}
	c := *t
	c.Unreachable = false
	c.AppliedAt = o.b.now // its absence does not count towards the timeout of an update
	o.b.put(&c)
	o.log.Info("task is adopted: its node is back", "node", t.NodeID, "service", t.ServiceID, "task", t.ID)
}
