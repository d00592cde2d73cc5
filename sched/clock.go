package sched

import (
	"fmt"
	"time"
)

// Clock is the leader's source of time. Tests use schedtest.Clock, which they control.
type Clock interface {
	Now() time.Time
	// Timer fires once on the channel after d. stop releases it.
	Timer(d time.Duration) (fired <-chan time.Time, stop func())
}

// wall is the machine's clock.
type wall struct{}

func (wall) Now() time.Time { return time.Now() }

func (wall) Timer(d time.Duration) (<-chan time.Time, func()) {
	t := time.NewTimer(d)
	return t.C, func() { t.Stop() }
}

// leastJump is how far the clock must go back for the leader to compute its waits again.
const leastJump = time.Second

// clockJump ends a loop whose clock has gone back, because all the times on its board are too late then.
type clockJump struct{ by time.Duration }

func (j clockJump) Error() string {
	return fmt.Sprintf("the clock has gone back by %s", j.by.Round(time.Second))
}

// wentBack returns how far a clock was set back between two readings.
func wentBack(before, now time.Time) time.Duration {
	return max(now.Sub(before), 0) - now.Round(0).Sub(before.Round(0)) // Round strips the monotonic reading
}

func later(a, b time.Time) time.Time {
	if a.Before(b) {
		return b
	}
	return a
}

// pollInterval is how often the leader polls for an event that does not itself mark the waiting place to be checked.
const pollInterval = time.Second

// reportsDue is how long after the start of a term the nodes have to report what happened without a leader.
const reportsDue = 10 * time.Second
