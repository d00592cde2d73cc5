package leave

import (
	"time"

	"github.com/meshswarm/meshswarm/state"
)

// Limits bound the waits of a node that stops.
type Limits struct {
	// moves is how long volumes may take to move to other nodes.
	moves time.Duration
	// signalBy is when tasks stop waiting for their dependents. If it is zero, only state.OrderWait applies.
	signalBy time.Time
}

// Unhurried are the limits when a user stops the node.
var Unhurried = Limits{moves: 24 * time.Hour}

// shutdownMoveTime is short because systemd may kill the node after 90 s. `doctor` and `status` warn if the node would
// get less time.
const shutdownMoveTime = 30 * time.Second

// AtShutdown returns the limits for a machine's shutdown that kills the node stopTime after it began. Half of that time
// is left for the last tasks to stop. stopTime is zero if it is unknown, and no task waits for another then.
func AtShutdown(began time.Time, stopTime time.Duration) Limits {
	return Limits{moves: shutdownMoveTime, signalBy: began.Add(stopTime / 2)}
}

// orderEnd returns until when tasks that are told to stop now may wait for their dependents.
func (l Limits) orderEnd() time.Time {
	end := time.Now().Add(state.OrderWait)
	if !l.signalBy.IsZero() && l.signalBy.Before(end) {
		return l.signalBy
	}
	return end
}

// HasOrder reports whether a task of the node has dependents, which have to stop before it.
func (l *Leaver) HasOrder() bool {
	for _, t := range l.Assignments.Get().Tasks {
		if len(t.Order.Dependents) > 0 && !state.Terminal(t.Task.Status.State) {
			return true
		}
	}
	return false
}
