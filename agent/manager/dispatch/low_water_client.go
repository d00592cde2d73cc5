package dispatch

import (
	"context"
	"slices"
	"sync"

	"github.com/meshswarm/meshswarm/internal/ctxtime"
	"github.com/meshswarm/meshswarm/internal/wakeup"
)

// lowWaterClient is the node's side of the low-water mark: it reports the index that is in effect here, and waits for
// indexes that are in effect on all nodes.
type lowWaterClient struct {
	wake chan struct{} // there may be something to send

	mu      sync.Mutex
	applied uint64 // in effect here
	unsent  bool   // applied was set and not sent
	known   uint64 // in effect on all nodes
	changed chan struct{}
	// waiting counts the callers that wait for an index; asked are those that were sent to the leader in this session.
	waiting map[uint64]int
	asked   map[uint64]bool
}

func newLowWaterClient() *lowWaterClient {
	return &lowWaterClient{
		wake:    make(chan struct{}, 1),
		changed: make(chan struct{}),
		waiting: map[uint64]int{},
		asked:   map[uint64]bool{},
	}
}

// WaitForIndex blocks until the store is in effect up to index on every node that is not down, or ctx ends; then it
// returns ctx's cause. Without a session it waits for one.
func (c *Client) WaitForIndex(ctx context.Context, index uint64) error {
	l := c.lowWater
	l.addWaiter(index)
	defer l.removeWaiter(index)
	for {
		known, changed := l.reached()
		if known >= index {
			return nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// WaitForApplied blocks until every node that is not down has applied this node's current assignments, or newer ones.
// Use it to wait until a change that this node has just seen is in effect everywhere. Without a session it waits for
// one.
func (c *Client) WaitForApplied(ctx context.Context) error {
	for {
		c.lowWater.mu.Lock()
		applied := c.lowWater.applied
		c.lowWater.mu.Unlock()
		if applied != 0 {
			return c.WaitForIndex(ctx, applied)
		}
		if err := ctxtime.Sleep(ctx, sessionBackoff.First); err != nil {
			return err
		}
	}
}

func (l *lowWaterClient) addWaiter(index uint64) {
	l.mu.Lock()
	l.waiting[index]++
	ask := index > l.known && !l.asked[index]
	l.mu.Unlock()
	if ask {
		wakeup.Send(l.wake)
	}
}

func (l *lowWaterClient) removeWaiter(index uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.waiting[index]--
	if l.waiting[index] == 0 {
		delete(l.waiting, index)
		delete(l.asked, index)
	}
}

// apply records the index that is in effect here.
func (l *lowWaterClient) apply(index uint64) {
	l.mu.Lock()
	l.applied, l.unsent = index, true // even if it is the same index: this session's leader may not have it
	l.mu.Unlock()
	wakeup.Send(l.wake)
}

// reached returns the index that is in effect on all nodes, and a channel that is closed when it grows.
func (l *lowWaterClient) reached() (uint64, <-chan struct{}) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.known, l.changed
}

// reach records the index that is in effect on all nodes.
func (l *lowWaterClient) reach(index uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if index > l.known {
		l.known = index
		close(l.changed)
		l.changed = make(chan struct{})
	}
}

// rewind forgets a mark beyond the index of a session's first update. The store was then restored from a backup, and
// will use those indexes again for changes that no node has seen.
func (l *lowWaterClient) rewind(index uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.known > index {
		l.known = 0
	}
}

// take returns what was not sent to the leader in this session.
func (l *lowWaterClient) take() (applied uint64, asks []uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.unsent {
		applied, l.unsent = l.applied, false
	}
	for index := range l.waiting {
		if index > l.known && !l.asked[index] {
			l.asked[index] = true
			asks = append(asks, index)
		}
	}
	slices.Sort(asks)
	return applied, asks
}

// reset prepares for a new session. The index in effect is sent only after this session has brought assignments.
func (l *lowWaterClient) reset() {
	l.mu.Lock()
	clear(l.asked)
	l.unsent = false
	l.mu.Unlock()
	wakeup.Send(l.wake)
}
