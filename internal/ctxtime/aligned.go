package ctxtime

import (
	"context"
	"iter"
	"time"
)

// Waking a sleeping process costs far more than a short check. So checks that cannot wait for an event run at multiples
// of their period on the wall clock, where they share one wake-up. Machines share these times, too, so they do not suit
// heartbeats or handshakes.

// UntilAligned returns the time until the next multiple of period. It is positive, and at most period.
func UntilAligned(period time.Duration) time.Duration {
	now := time.Now()
	return now.Truncate(period).Add(period).Sub(now)
}

// AlignedTicks is like Ticks, but yields at multiples of period. The first tick may therefore come at once.
func AlignedTicks(ctx context.Context, period time.Duration) iter.Seq[time.Time] {
	return func(yield func(time.Time) bool) {
		for Sleep(ctx, UntilAligned(period)) == nil {
			if !yield(time.Now()) {
				return
			}
		}
	}
}
