package dispatch

import (
	"context"
	"sync"
	"time"

	"github.com/meshswarm/meshswarm/internal/wakeup"
)

// A round begins at once if there were few lately, otherwise after roundGap. If rounds take longer, so does the gap:
// the leader spends at most half of its time on updates for nodes.
const (
	roundGap    = 10 * time.Millisecond
	roundBurst  = 5
	maxRoundGap = 500 * time.Millisecond
	// roundStall ends a round after this time without another session that has computed its update: the others are busy
	// with slow nodes.
	roundStall = 50 * time.Millisecond
)

// round updates nodes to one index of the store. All sessions that it concerns compute their updates for the same
// index, so that what they share is encoded once. Commits that arrive meanwhile belong to the next round.
type round struct {
	progress chan struct{} // one more session is done

	mu   sync.Mutex
	left map[string]struct{} // nodes whose sessions have not computed their updates
}

func newRound() *round { return &round{progress: make(chan struct{}, 1)} }

// begin records which nodes the round concerns. It is called before their sessions are woken up.
func (r *round) begin(nodes []string) {
	left := make(map[string]struct{}, len(nodes))
	for _, id := range nodes {
		left[id] = struct{}{}
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.left = left
}

// done records that a node's session has computed its update, or has ended.
func (r *round) done(node string) {
	r.mu.Lock()
	_, awaited := r.left[node]
	delete(r.left, node)
	r.mu.Unlock()
	if !awaited {
		return
	}
	wakeup.Send(r.progress)
}

func (r *round) over() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return len(r.left) == 0
}

// wait blocks until all sessions are done, or none was for roundStall, or ctx ends.
func (r *round) wait(ctx context.Context) {
	if r.over() {
		return
	}
	stall := time.NewTimer(roundStall)
	defer stall.Stop()
	for !r.over() {
		select {
		case <-ctx.Done():
			return
		case <-stall.C:
			return
		case <-r.progress:
			stall.Reset(roundStall)
		}
	}
}
