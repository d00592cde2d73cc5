package sched

import (
	"fmt"
	"time"

	"github.com/meshswarm/meshswarm/internal/ctxtime"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

// A node that flaps would lose its tasks and get new ones each time. So after it has gone down twice within holdWindow,
// it gets no new tasks for a while: for holdFirst after its last failure, which doubles with each further one. Tasks
// that no other node can run return immediately, because waiting would not help them.
const (
	holdWindow = 5 * time.Minute
	holdFirst  = 30 * time.Second
	maxHold    = 5 * time.Minute
)

// holdEnd returns until when a node with these failures (oldest first) gets no new tasks, or zero if there are too few.
func holdEnd(downs []time.Time) time.Time {
	n := recentDowns(downs)
	if n < 2 {
		return time.Time{}
	}
	return downs[len(downs)-1].Add(ctxtime.Backoff{First: holdFirst, Max: maxHold}.Pause(n - 2))
}

// recentDowns returns the number of failures within holdWindow before the last one, including it.
func recentDowns(downs []time.Time) int {
	n := 0
	for _, d := range downs {
		if downs[len(downs)-1].Sub(d) <= holdWindow {
			n++
		}
	}
	return n
}

// heldUntil returns until when the node gets no new tasks because it went down repeatedly, or zero.
func (n *nodeInfo) heldUntil(now time.Time) time.Time {
	if n.hold.After(now) {
		return n.hold
	}
	return time.Time{}
}

func whyHeld(j *filterRun, n *nodeInfo) reason.Message { return reason.Public(Held(n.node, j.now)) }

// Held returns why a node that went down repeatedly gets no new tasks, and for how long, or "".
func Held(n *state.Node, now time.Time) string {
	end := holdEnd(n.Downs)
	if !end.After(now) || end.After(now.Add(maxHold)) {
		return ""
	}
	return fmt.Sprintf("went down %d times within %.0f minutes; the next tasks come in %s", recentDowns(n.Downs),
		holdWindow.Minutes(), end.Sub(now).Round(time.Second))
}
