package sched

import (
	"context"
	"fmt"
	"sync"

	"github.com/meshswarm/meshswarm/state"
)

// commitQueue has the commits that the loop has not applied yet. It reads them from the store's watch immediately,
// however long a pass or consensus takes. Otherwise a leader that changes a lot would fall behind its own changes, and
// have to start again from a view.
type commitQueue struct {
	ready chan struct{} // has an element if there are commits

	mu      sync.Mutex
	commits []state.Commit
}

func newCommitQueue() *commitQueue { return &commitQueue{ready: make(chan struct{}, 1)} }

// fill reads the watch until ctx or the watch ends.
func (i *commitQueue) fill(ctx context.Context, watch *state.Watch) error {
	for {
		commits, err := watch.Next(ctx)
		if err != nil {
			return fmt.Errorf("follow the store: %w", err)
		}
		i.mu.Lock()
		first := max(0, len(i.commits)-1)
		i.commits = append(i.commits, commits...)
		for n := first; n < len(i.commits)-1; n++ {
			i.commits[n].View = state.View{} // or each would keep old versions of the store's trees in memory
		}
		i.mu.Unlock()
		select {
		case i.ready <- struct{}{}:
		default:
		}
	}
}

// take returns all waiting commits, possibly none. Only the last has its View.
func (i *commitQueue) take() []state.Commit {
	i.mu.Lock()
	defer i.mu.Unlock()
	out := i.commits
	i.commits = nil
	return out
}
