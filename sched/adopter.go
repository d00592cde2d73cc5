package sched

import (
	"log/slog"
	"slices"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

// adopter decides about the tasks of a node that is down: they wait, are told to stop, or get their place back.
type adopter struct {
	b        *board
	draft    *draft
	assessor *assessor
	log      *slog.Logger
}

// A node that is down may only be silent. So its tasks are replaced, but not told to stop (state.Task.Unreachable)
// until a replacement runs. If the node returns before that, they are adopted. This needs no rule about which tasks can
// run elsewhere: if a task cannot, its replacement finds no node.

const (
	// jobPatience is how long a job's task waits for its node before it counts as lost.
	jobPatience = time.Minute
	// firstReports is how long a node that has returned takes to report the tasks that have ended.
	firstReports = 2 * time.Second
)

// abandon takes a task out of its place. One that may be running on a silent node is not told to stop yet.
func (ad *adopter) abandon(t *state.Task) *state.Task {
	b := ad.b
	mayGoOn := b.silent(t) && t.DesiredState != swarm.TaskStateReady && !b.onDrained(t)
	if !mayGoOn {
		return ad.draft.setDesired(t, swarm.TaskStateShutdown)
	}
	c := *t
	c.Unreachable = true
	b.tasks[t.ID].back = time.Time{}
	ad.draft.put(&c)
	return &c
}

// awaitsNode reports whether a job's task keeps its place although its node is down. It does for jobPatience. A task
// that would not be retried keeps it indefinitely, if no other node could do the job's later runs.
func (ad *adopter) awaitsNode(s *serviceInfo, t *state.Task) bool {
	b := ad.b
	if t.DesiredState != swarm.TaskStateComplete || !b.silent(t) || b.onDrained(t) {
		return false
	}
	if end := b.informed(b.past(b.nodes[t.NodeID].node.Down).Add(jobPatience)); end.After(b.now) {
		b.wakePlace(s.id, t.Place(), end)
		return true
	}
	return t.Slot > 0 && !s.shouldRestart(t) && ad.confined(s, b.tasks[t.ID])
}

// confined reports whether a task's data or constraints exclude all other nodes.
func (ad *adopter) confined(s *serviceInfo, t *taskInfo) bool {
	if _, limited := state.VolumeWait(s.service); !limited && ad.hasData(t) {
		return true
	}
	for id, n := range ad.b.nodes {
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
func (ad *adopter) hasData(t *taskInfo) bool {
	return t.rev != nil && ad.b.data.HasDataOn(ad.b.nodeOfTask(t.Task), t.rev.data, t.Task)
}

// revisit decides about the unreachable tasks of a place: each is told to stop, is adopted, or goes on waiting.
func (ad *adopter) revisit(s *serviceInfo, p state.Place) {
	b := ad.b
	for _, t := range s.tasksIn(p) {
		if !t.Unreachable || !b.tasks[t.ID].Unreachable {
			continue
		}
		ad.draft.together()
		switch n := b.nodes[t.NodeID].node; {
		case n == nil || b.onDrained(t) || ad.superseded(s, t):
			ad.draft.setDesired(t, swarm.TaskStateShutdown)
		case down(n):
			b.tasks[t.ID].back = time.Time{}
		case !ad.unconfirmed(s, b.tasks[t.ID]):
			ad.adopt(s, t)
		}
	}
}

// unconfirmed reports whether it is too early to withdraw a replacement that is starting elsewhere: the task's node is
// back, but may be about to report that it has rebooted. The task receives traffic meanwhile.
func (ad *adopter) unconfirmed(s *serviceInfo, t *taskInfo) bool {
	b := ad.b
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

// superseded reports whether another task has taken the place of an unreachable one for good. If the unreachable task
// has data, it is enough that its replacement was assigned to another node, because a place's data is where its last
// task was.
func (ad *adopter) superseded(s *serviceInfo, t *state.Task) bool {
	b := ad.b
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
			return ad.assessor.replaces(s, n, t)
		case !n.RunningAt.IsZero(), n.Status.State == swarm.TaskStateRunning, done(n):
			return true
		case ended && live(n):
			return true
		}
		return n.NodeID != "" && n.NodeID != t.NodeID && ad.hasData(b.tasks[t.ID])
	})
}

// adopt gives a task its place back, and withdraws its replacements.
func (ad *adopter) adopt(s *serviceInfo, t *state.Task) {
	for _, n := range s.tasksIn(t.Place()) {
		alsoReturns := n.Unreachable && n.NodeID == t.NodeID
		if byAge(n, t) > 0 && !alsoReturns {
			ad.draft.setDesired(n, swarm.TaskStateRemove)
		}
	}
	c := *t
	c.Unreachable = false
	c.AppliedAt = ad.b.now // its absence does not count towards the timeout of an update
	ad.draft.put(&c)
	ad.log.Info("task is adopted: its node is back", "node", t.NodeID, "service", t.ServiceID, "task", t.ID,
		reason.LogFiltered)
}
