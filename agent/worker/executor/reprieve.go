package executor

import (
	"time"

	"github.com/docker/docker/api/types/container"
	"golang.org/x/time/rate"

	"github.com/meshswarm/meshswarm/internal/lag"
)

const (
	// maxReprieve is how long delayed checks keep an unhealthy task running. After that, the node gives up one such
	// task every giveUpEvery, because each replacement adds to its load.
	maxReprieve = 2 * time.Minute
	giveUpEvery = 30 * time.Second
)

// reprieve keeps an unhealthy container running while its node's lack of processor time explains the failed checks. It
// works with every engine, and for checks with a timeout of their own, such as `curl --max-time`.
type reprieve struct {
	lag     *lag.Meter
	giveUps *rate.Limiter // shared by the node's tasks

	since  time.Time // zero unless the container is being spared
	streak int       // the failed checks until then
}

func newGiveUps() *rate.Limiter { return rate.NewLimiter(rate.Every(giveUpEvery), 1) }

// condemns reports whether a container has failed its checks, and gets no more time. It has to see every inspection.
func (r *reprieve) condemns(c *container.InspectResponse) bool {
	if !failsChecks(c) {
		r.since = time.Time{}
		return false
	}
	if r.hadFairChecks(c) {
		return true
	}
	streak := c.State.Health.FailingStreak
	if r.since.IsZero() {
		r.since, r.streak = time.Now(), streak
	}
	checkedAgain := streak != r.streak // the interval may be longer than maxReprieve
	return checkedAgain && time.Since(r.since) >= maxReprieve && r.giveUps.Allow()
}

// hadFairChecks reports whether enough checks have failed while the node had time. Engines keep the last five results.
func (r *reprieve) hadFairChecks(c *container.InspectResponse) bool {
	h := c.State.Health
	failed := h.Log[max(0, len(h.Log)-h.FailingStreak):]
	fair := 0
	for _, check := range failed {
		if !r.lag.Delayed(check.Start, check.End) {
			fair++
		}
	}
	return fair >= min(retriesOf(c), len(failed))
}
