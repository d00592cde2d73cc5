package volume

import (
	"cmp"
	"errors"
	"time"

	"github.com/meshswarm/meshswarm/agent/volume/disk"
	"github.com/meshswarm/meshswarm/internal/ctxtime"
	"github.com/meshswarm/meshswarm/state"
)

const (
	// restPerPause is the ratio of the writers' rest between two snapshots to their pause. Pauses then take 0.8 % of
	// the time.
	restPerPause = 120
	// restPerRefusal is the ratio of the rest to the length of an attempt, when attempts keep failing because no pause
	// would fit the budget. Each attempt reads the busy files several times.
	restPerRefusal = 4
)

// pace decides when a holder takes its next snapshot. It does no I/O, and reads no clock. Its methods take the base
// interval, which applies while snapshots are cheap.
type pace struct {
	policy state.CopyPolicy
	// pause is the measured cost: the pause of the last snapshot with writers, or a longer one that has failed since.
	pause time.Duration
	// every is the interval that follows the newest snapshot, and before is the interval that preceded it.
	every, before time.Duration
	// rested is when the rest after the writers' last pause ends.
	rested   time.Time
	failures int
}

// attempt is one try at a snapshot. pause is 0 if no writer was paused.
type attempt struct {
	began, ended time.Time
	pause        time.Duration
	err          error
}

// newPace continues from the last report, which may be that of another holder.
func newPace(policy state.CopyPolicy, last state.HolderStatus) *pace {
	return &pace{policy: policy, pause: last.Pause, every: last.Every}
}

// interval returns the time between two snapshots at the present cost.
func (p *pace) interval(base time.Duration) time.Duration { return max(base, p.restAfter(p.pause)) }

func (p *pace) restAfter(pause time.Duration) time.Duration {
	if !p.policy.AutoEvery {
		return 0
	}
	return (restPerPause * pause).Round(time.Second)
}

// next records an attempt, and returns how long after its end the next one is due.
func (p *pace) next(base time.Duration, a attempt) time.Duration {
	if a.pause > 0 {
		p.rested = a.ended.Add(p.restAfter(a.pause))
	}
	took := a.ended.Sub(a.began)
	rest := max(p.rested.Sub(a.ended), 0)
	// Leave the writers some time between two snapshots, however long a snapshot takes.
	usual := max(base-took, base/10)
	if a.err == nil {
		p.pause = cmp.Or(a.pause, p.pause) // a snapshot without writers says nothing about the cost
		p.before, p.every = p.every, p.interval(base)
		p.failures = 0
		if p.every > base {
			p.every += took.Round(time.Second)
		}
		return max(usual, rest)
	}
	p.pause = max(p.pause, a.pause) // a whole pause would have been longer
	p.every = max(p.every, p.interval(base))
	if postponed(a.err) {
		return rest
	}
	refused := errors.Is(a.err, disk.ErrBudget) && a.pause == 0
	if refused && p.failures > 0 {
		rest = max(rest, restPerRefusal*took)
	}
	retry := ctxtime.Backoff{First: maxRetry, Max: 1024 * maxRetry}.Pause(p.failures)
	p.failures++
	return max(min(usual, retry), rest)
}

// report fills in the pause and the interval. A shorter interval counts only once it has passed: until the newest
// snapshot arrives, the copies are as old as the longer one has made them.
func (p *pace) report(status *state.HolderStatus) {
	status.Pause, status.Every = p.pause, 0
	if every := max(p.every, p.before); p.policy.AutoEvery && every > p.policy.Every {
		status.Every = every
	}
}

// postponed reports whether a snapshot only has to wait for a task that starts or stops.
func postponed(err error) bool {
	return errors.Is(err, disk.ErrStarting) || errors.Is(err, disk.ErrStopping)
}
