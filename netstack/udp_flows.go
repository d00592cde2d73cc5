package netstack

import (
	"cmp"
	"maps"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/meshswarm/meshswarm/internal/lib/budget"
)

// For clients of published ports, and for what tasks send outside.
const (
	// udpTimeout ends a flow that may have been a single query: RFC 4787 (REQ-5) wants at least two minutes.
	udpTimeout = 2 * time.Minute
	// udpStreamTimeout ends a flow in which both sides have sent repeatedly, as RFC 4787 recommends and IPVS does.
	udpStreamTimeout = 5 * time.Minute
)

// udpTimer says when a UDP flow has timed out. The zero value stands for a flow that has had no datagram.
type udpTimer struct {
	last  atomic.Int64  // unix nanoseconds
	turns atomic.Uint32 // changes of direction, up to streamTurns; odd if the last datagram was a reply
}

const streamTurns = 2

// original counts a datagram of the side that began the flow, reply one of the other side. If datagrams cross each
// other, a change of direction may be missed, and the next one counts.
func (t *udpTimer) original() { t.count(0) }
func (t *udpTimer) reply()    { t.count(1) }

func (t *udpTimer) count(side uint32) {
	t.last.Store(time.Now().UnixNano())
	if n := t.turns.Load(); n < streamTurns && n&1 != side {
		t.turns.Store(n + 1)
	}
}

// deadline returns when the flow ends if there are no more datagrams, in unix nanoseconds.
func (t *udpTimer) deadline() int64 {
	idle := udpTimeout
	if t.turns.Load() >= streamTurns {
		idle = udpStreamTimeout
	}
	return t.last.Load() + int64(idle)
}

func (t *udpTimer) expired(now time.Time) bool { return t.deadline() < now.UnixNano() }

// timedFlow is a flow in udpFlows.
type timedFlow[K comparable] interface {
	comparable
	// entry returns the flow's key, the address for whose limit it counts, and its timer.
	entry() (key K, owner netip.Addr, timer *udpTimer)
	// close may be called more than once.
	close()
}

// udpFlows is a table of UDP flows, with limits for each owner and for all. Safe for concurrent use.
type udpFlows[K comparable, F timedFlow[K]] struct {
	limit  *connLimit
	budget *budget.Budget
	// removed, if set, is called with mu held for each flow that leaves the table.
	removed func(F)

	mu    sync.Mutex
	ended bool
	flows map[K]F
}

// udpFlowCost is what a flow takes of the budget, in bytes. Its datagrams are passed on as they come.
const udpFlowCost = 8 << 10

// newUDPFlows returns a table that takes a quarter of the budget at most, because anybody can forge the senders of
// datagrams.
func newUDPFlows[K comparable, F timedFlow[K]](b *budget.Budget, each, all int) *udpFlows[K, F] {
	all = int(min(int64(all), b.Size()/4/udpFlowCost))
	return &udpFlows[K, F]{limit: newConnLimit(each, all), budget: b, flows: map[K]F{}}
}

func (t *udpFlows[K, F]) find(key K) F {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.flows[key]
}

// acquire counts a new flow of an owner, and reports whether the limits and the budget allow it.
func (t *udpFlows[K, F]) acquire(owner netip.Addr) bool {
	if !t.makeRoom(owner) {
		return false
	}
	if !t.budget.Extend(owner, udpFlowCost) {
		t.limit.Release(owner)
		return false
	}
	return true
}

// release undoes acquire.
func (t *udpFlows[K, F]) release(owner netip.Addr) {
	t.limit.Release(owner)
	t.budget.Release(owner, udpFlowCost)
}

// makeRoom reserves a place in the table for owner. If the table is full, it ends the eighth of the flows that would
// time out first: among the owner's flows if there are any, and otherwise among all. Ending several at once saves the
// next new flows a scan of the table.
func (t *udpFlows[K, F]) makeRoom(owner netip.Addr) bool {
	if t.limit.Acquire(owner) {
		return true
	}
	type aged struct {
		flow F
		end  int64
	}
	var all, own []aged
	for _, f := range t.list() {
		_, of, timer := f.entry()
		a := aged{f, timer.deadline()}
		all = append(all, a)
		if of == owner {
			own = append(own, a)
		}
	}
	if len(own) > 0 {
		all = own
	}
	slices.SortFunc(all, func(a, b aged) int { return cmp.Compare(a.end, b.end) })
	for _, a := range all[:(len(all)+7)/8] {
		t.end(a.flow)
	}
	return t.limit.Acquire(owner)
}

// put adds a flow that acquire has counted, and reports whether the table is still open. Otherwise the caller ends it.
func (t *udpFlows[K, F]) put(f F) bool {
	key, _, _ := f.entry()
	t.mu.Lock()
	defer t.mu.Unlock()
	t.flows[key] = f
	return !t.ended
}

func (t *udpFlows[K, F]) list() []F {
	t.mu.Lock()
	defer t.mu.Unlock()
	return slices.Collect(maps.Values(t.flows))
}

// end removes and closes a flow. The next datagram starts a new one. It may be called more than once.
func (t *udpFlows[K, F]) end(f F) {
	key, owner, _ := f.entry()
	t.mu.Lock()
	if t.flows[key] == f {
		delete(t.flows, key)
		t.release(owner)
		if t.removed != nil {
			t.removed(f)
		}
	}
	t.mu.Unlock()
	f.close()
}

func (t *udpFlows[K, F]) endIf(ended func(F) bool) {
	for _, f := range t.list() {
		if ended(f) {
			t.end(f)
		}
	}
}

func (t *udpFlows[K, F]) expire(now time.Time) {
	t.endIf(func(f F) bool {
		_, _, timer := f.entry()
		return timer.expired(now)
	})
}

func (t *udpFlows[K, F]) close() {
	t.mu.Lock()
	t.ended = true
	t.mu.Unlock()
	t.endIf(func(F) bool { return true })
}
