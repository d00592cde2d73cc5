// Package ctxtime waits, as package time does, but no longer than a context. All packages use it between tries, polls
// and rounds.
package ctxtime

import (
	"context"
	"iter"
	"time"
)

// Sleep returns nil after d, or the cause of ctx's end as soon as ctx ends.
func Sleep(ctx context.Context, d time.Duration) error {
	select {
	case <-ctx.Done():
		return context.Cause(ctx)
	case <-time.After(d):
		return nil
	}
}

// Ticks yields the time once in each period, until ctx ends. Like a time.Ticker, it drops ticks for a slow loop.
func Ticks(ctx context.Context, period time.Duration) iter.Seq[time.Time] {
	return func(yield func(time.Time) bool) {
		for tick := time.Tick(period); ; {
			select {
			case <-ctx.Done():
				return
			case now := <-tick:
				if !yield(now) {
					return
				}
			}
		}
	}
}
