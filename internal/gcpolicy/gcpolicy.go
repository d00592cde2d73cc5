// Package gcpolicy tunes the garbage collector of a running agent. By default the collector allows as much garbage as
// there is live memory. The agent departs from that in four cases:
//
//	large indexes of snapshots   less garbage: CountIndex
//	many open connections        less garbage: CountTraffic
//	many requests to sites       more garbage, by a fixed amount: Ballast. The percentage applies to it, too
//	an idle process              free memory goes back to the system: TrimWhileIdle and Slack
package gcpolicy

import (
	"context"
	"os"
	"runtime/debug"
	"sync"
	"time"

	"github.com/meshswarm/meshswarm/internal/ctxtime"
)

// ordinaryHeap is the approximate size of an agent's heap without the indexes of snapshots.
const ordinaryHeap = 32 << 20

// heap holds the inputs from which the collector's percentage is computed. Sizes are bytes.
type heap struct {
	indexes         int64
	traffic, budget int64
	ballasts        int
}

// process is the heap of this process.
var process struct {
	sync.Mutex
	heap
}

// change updates the inputs, and sets the collector's percentage unless GOGC is set. No other code in an agent sets it.
func change(apply func(*heap)) {
	process.Lock()
	defer process.Unlock()
	before := process.percent()
	apply(&process.heap)
	if now := process.percent(); now != before && os.Getenv("GOGC") == "" {
		debug.SetGCPercent(now)
	}
}

// CountIndex records that the indexes of snapshots have grown or shrunk by delta bytes. An index has no pointers and
// causes the collector no work, so the allowed garbage stays what it would be without the indexes.
func CountIndex(delta int64) { change(func(h *heap) { h.indexes += delta }) }

// CountTraffic records how many bytes of the node's budget for traffic are in use. If that is more than an ordinary
// heap, less garbage is allowed. A server that holds a Ballast cannot afford the extra collections, so it is exempt
// until half of the budget is in use.
func CountTraffic(used, budget int64) { change(func(h *heap) { h.traffic, h.budget = used, budget }) }

// percent returns the value for debug.SetGCPercent. Sizes count in steps of 8 MiB, so small amounts have no effect.
func (h heap) percent() int {
	const step, least = 8 << 20, 20
	percent := 100 * ordinaryHeap / (ordinaryHeap + h.indexes&^(step-1))
	busy := h.ballasts > 0 && h.traffic < h.budget/2
	if h.traffic >= ordinaryHeap && !busy {
		percent = min(percent, 50*ordinaryHeap/(h.traffic&^(step-1)))
	}
	return int(max(least, percent))
}

const (
	// A server becomes busy when it gets busyRequests between two calls of Tend, and stays busy until that has not
	// happened for calmAfter.
	busyRequests = 250
	calmAfter    = 5 * time.Second
	ballastSize  = 24 << 20
)

// Ballast makes the garbage collector run less often while a server is busy. Each request leaves some KiB of garbage,
// and an agent's heap is so small that it would be collected many times a second. The collector counts the ballast as
// live, and so allows as much more garbage; its own pages are not used. Unlike GOGC it does not grow with the heap.
type Ballast struct {
	bytes []byte
	busy  time.Time // when the server was last busy
}

// Tend allocates or frees the ballast, given the number of requests since the last call, and reports whether it is
// held. At four calls a second, the threshold is 1,000 requests a second.
func (b *Ballast) Tend(now time.Time, requests uint64) (held bool) {
	switch {
	case requests >= busyRequests:
		b.busy = now
		if b.bytes == nil {
			b.bytes = make([]byte, ballastSize)
			change(func(h *heap) { h.ballasts++ })
		}
	case b.bytes != nil && now.Sub(b.busy) > calmAfter:
		b.bytes = nil
		change(func(h *heap) { h.ballasts-- })
	}
	return b.bytes != nil
}

const (
	// An agent is idle if it has computed for at most one part in idleShare of an interval.
	idleShare    = 20
	trimInterval = time.Minute
	// settleInterval replaces trimInterval until the agent is first idle. An agent is still busy for a while after it
	// is ready: other nodes connect, and tasks are adopted.
	settleInterval = 3 * time.Second
)

// TrimWhileIdle calls trim after each interval in which the process was idle, until ctx ends. Without trimming, an
// agent keeps the heap of its last burst for minutes, and never frees a page of the binary that it has touched. used
// returns the processor time of the process.
func TrimWhileIdle(ctx context.Context, used func() time.Duration, trim func()) error {
	interval := settleInterval
	for before := used(); ctxtime.Sleep(ctx, interval) == nil; before = used() {
		if used()-before <= interval/idleShare {
			trim()
			interval = trimInterval
		}
	}
	return nil
}
