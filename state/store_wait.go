package state

import (
	"context"
	"iter"
	"time"

	"github.com/meshswarm/meshswarm/internal/ctxtime"
)

// A manager's loops sleep while the store has no work for them. Most swarms use only a few features, and the loop of an
// unused one then needs no timer.

// WaitUntil returns nil as soon as holds returns true for the store's view, or an error when ctx ends. It calls holds
// after each commit, so holds has to be cheap.
func WaitUntil(ctx context.Context, s *Store, holds func(View) bool) error {
	for v := s.View(); !holds(v); v = s.View() {
		if err := s.WaitIndex(ctx, v.Index()+1); err != nil {
			return err
		}
	}
	return context.Cause(ctx)
}

// TicksWhile is ctxtime.AlignedTicks, but pauses while hasWork returns false for the store's view. The first tick after
// the work has ended still comes, so that the loop can clean up.
func TicksWhile(
	ctx context.Context, s *Store, period time.Duration, hasWork func(View) bool,
) iter.Seq[time.Time] {
	return func(yield func(time.Time) bool) {
		for WaitUntil(ctx, s, hasWork) == nil {
			for now := range ctxtime.AlignedTicks(ctx, period) {
				isLast := !hasWork(s.View())
				if !yield(now) {
					return
				}
				if isLast {
					break
				}
			}
		}
	}
}
