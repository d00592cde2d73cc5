package manager

import (
	"context"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/meshswarm/meshswarm/internal/wakeup"
	"github.com/meshswarm/meshswarm/raft/state"
)

// reconcileLoop calls reconcile at once, after each change of the store that is due, and after retry if it has to be
// called again, until ctx ends. Changes during a call lead to one more call.
func reconcileLoop(
	ctx context.Context, store *state.Store, retry time.Duration,
	due func(state.Change) bool, reconcile func(context.Context) (again bool),
) error {
	wake := make(chan struct{}, 1)
	poke := func() { wakeup.Send(wake) }
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error {
		return store.Follow(ctx, func(state.View) { poke() }, func(commits []state.Commit) {
			for _, commit := range commits {
				for _, change := range commit.Changes {
					if due(change) {
						poke()
					}
				}
			}
		})
	})
	g.Go(func() error {
		for {
			var again <-chan time.Time
			if reconcile(ctx) {
				again = time.After(retry)
			}
			select {
			case <-ctx.Done():
				return nil
			case <-wake:
			case <-again:
			}
		}
	})
	return g.Wait()
}
