package sched

import (
	"cmp"
	"slices"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
)

// taskInfo is a task as the board has counted it. It exists as long as the task is on the board.
type taskInfo struct {
	*state.Task
	rev   *revisionInfo // nil if unknown
	place *placeInfo
	waits waiting // as counted
	at    int     // the index in the list of tasks that wait for a node
	pass  int     // the last pass that drafted a change of the task
	// back is when the node of an unreachable task was first seen ready again.
	back time.Time
}

// waiting is what a task waits for.
type waiting int

const (
	forNothing waiting = iota
	forAddress
	forNode
	forRemoval
)

func waitsFor(t *state.Task) waiting {
	switch at := state.Rank(t.Status.State); {
	case live(t) && at < state.Rank(swarm.TaskStatePending):
		return forAddress
	case live(t) && at < state.Rank(swarm.TaskStateAssigned):
		return forNode
	case state.Rank(t.DesiredState) >= state.Rank(swarm.TaskStateRemove) &&
		(state.Terminal(t.Status.State) || at < state.Rank(swarm.TaskStateAssigned)):
		return forRemoval
	}
	return forNothing
}

// taskList is an unordered set of tasks. Each task has its index in the list.
type taskList []*taskInfo

func (l *taskList) add(i *taskInfo) {
	i.at = len(*l)
	*l = append(*l, i)
}

func (l *taskList) remove(i *taskInfo) {
	last := len(*l) - 1
	moved := (*l)[last]
	(*l)[i.at], moved.at = moved, i.at
	(*l)[last] = nil
	*l = (*l)[:last]
}

// hasPredecessor reports whether another task of the place should still run, which t may replace.
func hasPredecessor(tasks []*state.Task, t *state.Task) bool {
	return len(tasks) > 1 &&
		slices.ContainsFunc(tasks, func(o *state.Task) bool { return o.ID != t.ID && liveOrUnreachable(o) })
}

// preassigned reports whether a task was created for a node that the scheduler still has to confirm. Until then it uses
// none of the node's resources.
func preassigned(t *state.Task) bool {
	return t.NodeID != "" && !wasAssigned(t)
}

// live reports whether a task should run: its desired state is not a final one, it has not lost its place with its
// node, and it is not a job's task that has completed.
func live(t *state.Task) bool {
	return state.Rank(t.DesiredState) <= state.Rank(swarm.TaskStateComplete) && !t.Unreachable && !done(t)
}

// liveOrUnreachable reports whether a task has not been told to stop.
func liveOrUnreachable(t *state.Task) bool { return live(t) || t.Unreachable }

// underway reports whether a task should run, and has not ended.
func underway(t *state.Task) bool { return live(t) && !state.Terminal(t.Status.State) }

// ending reports whether a task should no longer run, but has not ended yet.
func ending(t *state.Task) bool { return !live(t) && !state.Terminal(t.Status.State) }

// wasAssigned reports whether a task has got past the scheduler.
func wasAssigned(t *state.Task) bool {
	return state.Rank(t.Status.State) >= state.Rank(swarm.TaskStateAssigned)
}

// usesNode reports whether a task has a node, and uses its resources.
func usesNode(t *state.Task) bool {
	return t.NodeID != "" && wasAssigned(t) && !state.Terminal(t.Status.State)
}

// done reports whether a job's task has completed, which is final.
func done(t *state.Task) bool {
	return t.DesiredState == swarm.TaskStateComplete && t.Status.State == swarm.TaskStateComplete
}

// byAge orders the tasks of a place, oldest first: by the store's index, because clocks may go back. A draft has no
// index yet, and is the newest.
func byAge(a, b *state.Task) int {
	return cmp.Or(
		cmp.Compare(a.Version.Index-1, b.Version.Index-1),
		a.CreatedAt.Compare(b.CreatedAt),
		cmp.Compare(a.ID, b.ID),
	)
}

// endedAt returns when the leader learned that a task had ended, or, if that is unknown, when it ended according to its
// node.
func endedAt(t *state.Task) time.Time {
	if !t.AppliedAt.IsZero() {
		return t.AppliedAt
	}
	return t.Status.Timestamp
}

// endedItself reports whether a task ended by itself, and not because its desired state had changed.
func endedItself(t *state.Task) bool {
	switch t.Status.State {
	case swarm.TaskStateComplete, swarm.TaskStateFailed, swarm.TaskStateRejected:
		return !t.Evicted
	}
	return false
}

// outgoing returns the running task that t is going to replace, or nil.
func outgoing(tasks []*state.Task, t *state.Task) *state.Task {
	for _, o := range tasks {
		if o.ID != t.ID && serves(o) && byAge(o, t) < 0 {
			return o
		}
	}
	return nil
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

// serves reports whether a task gets new requests.
func serves(t *state.Task) bool {
	return live(t) && t.Status.State == swarm.TaskStateRunning
}
