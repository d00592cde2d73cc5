package sched

import (
	"time"

	"github.com/meshswarm/meshswarm/internal/ctxtime"
	"github.com/meshswarm/meshswarm/state"
)

// A task crashed if it ended by itself earlier than crashTime after its start, or without having run. The first
// freeCrashes restarts in a row have the delay of the restart policy. Then the delay doubles, up to maxBackoff. If the
// policy limits the attempts, only the policy applies.
const (
	crashTime   = 10 * time.Second
	freeCrashes = 3
	minBackoff  = time.Second
	maxBackoff  = 5 * time.Minute
)

// crashed reports whether a task ended by itself soon after its start.
func crashed(t *state.Task) bool {
	return endedItself(t) && (t.RunningAt.IsZero() || endedAt(t).Sub(t.RunningAt) < crashTime)
}

// crashesAfter returns how many tasks in a row crashed, up to and including t, which the next task follows.
func (s *serviceInfo) crashesAfter(t *state.Task) uint32 {
	if !crashed(t) || t.SpecVersion != s.service.SpecVersion {
		return 0
	}
	return t.Crashes + 1
}

// restartAfter returns the delay of a task after this number of crashes.
func (i *revisionInfo) restartAfter(crashes uint32) time.Duration {
	d := i.restartDelay()
	if !i.backsOff(crashes) {
		return d
	}
	return ctxtime.Backoff{First: max(d, minBackoff), Max: max(d, maxBackoff)}.Pause(int(crashes - freeCrashes))
}

// backsOff reports whether the delay after this number of crashes is longer than that of the restart policy.
func (i *revisionInfo) backsOff(crashes uint32) bool {
	return crashes > freeCrashes && i.maxAttempts() == 0
}
