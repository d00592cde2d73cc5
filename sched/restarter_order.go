package sched

import (
	"slices"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

// A task that replaces one which has ended with its node starts after its dependencies (state.TaskOrder), or
// state.OrderWait after it was prepared. A node without a leader follows the same rule (agent/worker/order.go).

// awaitsDependencies reports whether a task that is held at READY has to wait for other services. It then says so in
// the task's status.
func (rs *restarter) awaitsDependencies(s *serviceInfo, t *state.Task) bool {
	b := rs.b
	before := takenFromPlace(s, t)
	if before == nil {
		return false
	}
	needs := rs.needsOf(s)
	if len(needs) == 0 {
		return false
	}
	if t.Status.State != swarm.TaskStateReady {
		return true // its node may be away for hours, and only then does it matter what runs
	}

	// The node that has reported one task's end may be about to report the others'.
	if settled := b.past(t.CreatedAt).Add(firstReports); before.Interrupted() && settled.After(b.now) {
		b.wakePlace(s.id, t.Place(), settled)
		return true
	}

	waited := b.now.Sub(b.past(t.AppliedAt))
	i := slices.IndexFunc(needs, func(c state.Condition) bool {
		// It is better to run without a failing dependency, unless the file asks for a healthy one.
		c.Optional = c.Optional || (c.Is != state.ConditionHealthy && waited >= reportsDue)
		other := rs.stacks.sibling(s, c.Service)
		return other != nil && !tasksMeet(other, c, b.isConfirmed)
	})
	if i < 0 || waited >= state.OrderWait {
		return false
	}

	b.wakePlace(s.id, t.Place(), b.now.Add(pollInterval))
	message := reason.Sprintf("waits for service %s", needs[i].Service).As(reason.Queued)
	if t.Status.Message != message.String() {
		rs.draft.together()
		rs.draft.setStatus(t, t.Status.State, message, t.StatusErr())
	}
	return true
}

// needsOf returns the conditions for a service's start, except those of its dependencies that are running.
func (rs *restarter) needsOf(s *serviceInfo) []state.Condition {
	runs := func(name string) bool {
		other := rs.stacks.sibling(s, name)
		if other == nil {
			return false
		}

		for _, p := range other.places {
			if slices.ContainsFunc(p.tasks, func(t *state.Task) bool { return serves(t) && rs.b.isConfirmed(t) }) {
				return true
			}
		}
		return false
	}
	return state.NeedsOf(state.Dependencies(rs.stacks.stackHistory(s)), s.service.Spec.Name, runs)
}

// takenFromPlace returns the predecessor of a task, if neither an update, a stop of the stack nor the program itself
// has ended it. Otherwise it returns nil.
func takenFromPlace(s *serviceInfo, t *state.Task) *state.Task {
	for _, before := range slices.Backward(s.tasksIn(t.Place())) {
		if byAge(before, t) >= 0 {
			continue
		}

		hasOtherCause := before.Stopped || endedItself(before) || !sameRun(before, t)
		if t.Hook || live(before) || hasOtherCause {
			return nil
		}
		return before
	}
	return nil
}
