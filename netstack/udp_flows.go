package netstack

import (
	"cmp"
	"maps"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/meshswarm/meshswarm/internal/budget"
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

// inUse reports whether a flow may still get an answer. One whose only query was answered does not.
func (t *udpTimer) inUse(now time.Time) bool {
	return t.turns.Load() != 1 && now.Sub(time.Unix(0, t.last.Load())) < answerTime
}

func (t *udpTimer) expired(now time.Time) bool { return t.deadline() < now.UnixNano() }

// timedFlow is a flow in udpFlows.
type timedFlow[K comparable] interface {
	comparable
	// entry returns the flow's key, what it holds of the budget, and its timer.
	entry() (key K, claim budget.Claim, timer *udpTimer)
	// close may be called more than once.
	close()
}

// udpFlows is a table of UDP flows. One service or client may fill it, but keeps only its share once others need room.
// Safe for concurrent use.
type udpFlows[K comparable, F timedFlow[K]] struct {
	budget *budget.Account
	// removed, if set, is called with mu held for each flow that leaves the table.
	removed func(F)
	// evicted, if set, is told how many flows were ended to make room.
	evicted func(n int)

	// roomMu is held while a place is reserved, so that only one caller evicts.
	roomMu      sync.Mutex
	size, share int
	places      atomic.Int64 // the flows, and those that are being opened
	fruitless   time.Time    // when a scan has last found too few flows of a service

	mu    sync.Mutex
	ended bool
	flows map[K]F
}

const (
	// udpFlowCost is what a flow takes of the budget, in bytes. Its datagrams are passed on as they come.
	udpFlowCost = 10 << 10
	// A service whose share of the budget is used up replaces its own flows if it has at least minEvictable. Otherwise
	// the table is not scanned for that again until rescanPause has passed.
	minEvictable = 64
	rescanPause  = 100 * time.Millisecond
)

// newUDPFlows returns a table that takes a quarter of the budget at most, because anybody can forge the senders of
// datagrams. share is what a client keeps of a full table.
func newUDPFlows[K comparable, F timedFlow[K]](b *budget.Account, share, size int) *udpFlows[K, F] {
	size = int(min(int64(size), b.Size()/4/udpFlowCost))
	return &udpFlows[K, F]{size: size, share: min(share, size/2), budget: b, flows: map[K]F{}}
}

func (t *udpFlows[K, F]) find(key K) F {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.flows[key]
}

// acquire counts a new flow, and reports whether the table and the budget have room for it.
func (t *udpFlows[K, F]) acquire(claim budget.Claim) bool {
	if !t.reserve(claim) {
		return false
	}
	if !t.budget.Admit(claim) {
		t.places.Add(-1)
		return false
	}
	return true
}

// release undoes acquire.
func (t *udpFlows[K, F]) release(claim budget.Claim) {
	t.places.Add(-1)
	t.budget.Release(claim)
}

// reserve takes a place in the table. If that is full, it first ends an eighth of the flows, so that the next new flows
// need no scan. If only a share of the budget is used up, it does so with the flows that count for that share.
func (t *udpFlows[K, F]) reserve(claim budget.Claim) bool {
	t.roomMu.Lock()
	defer t.roomMu.Unlock()
	full := func() bool { return t.places.Load() >= int64(t.size) }
	if full() {
		t.evict(t.list())
	} else {
		t.evictOwnLocked(claim, func(F) bool { return true })
	}
	if full() {
		return false
	}
	t.places.Add(1)
	return true
}

// makeRoom ends flows that are not in use, if they keep the budget from admitting a connection. A task does not say
// when it closes a UDP socket.
func (t *udpFlows[K, F]) makeRoom(claim budget.Claim) {
	t.roomMu.Lock()
	defer t.roomMu.Unlock()
	now := time.Now()
	t.evictOwnLocked(claim, func(f F) bool {
		_, _, timer := f.entry()
		return !timer.inUse(now)
	})
}

// evictOwnLocked does nothing if the budget has room for a claim. Otherwise it evicts among the dispensable flows of
// the claim's service, or of its client if that is who has too much. The caller holds roomMu.
func (t *udpFlows[K, F]) evictOwnLocked(claim budget.Claim, dispensable func(F) bool) {
	lack := t.budget.Lack(claim)
	if lack == "" || time.Since(t.fruitless) < rescanPause {
		return
	}
	own := slices.DeleteFunc(t.list(), func(f F) bool {
		_, other, _ := f.entry()
		otherClient := budget.ClientOf(other.Client) != budget.ClientOf(claim.Client)
		otherShare := other.Service != claim.Service || (lack == budget.ClientShare && otherClient)
		return otherShare || !dispensable(f)
	})
	if len(own) >= minEvictable {
		t.evict(own)
	} else {
		t.fruitless = time.Now()
	}
}

// evict ends an eighth of the flows.
func (t *udpFlows[K, F]) evict(flows []F) {
	victims, now := t.evictionOrder(flows)[:(len(flows)+7)/8], time.Now()
	for _, f := range victims {
		if _, claim, timer := f.entry(); timer.inUse(now) {
			t.budget.Drop(claim.Service, budget.UDPFlows, 1)
		}
		t.end(f)
	}
	if t.evicted != nil {
		t.evicted(len(victims))
	}
}

// evictionOrder first returns what services have beyond an equal share of the flows, and then the rest. Within each,
// it first returns what clients have beyond their shares, and begins with the flows that would time out first.
func (t *udpFlows[K, F]) evictionOrder(flows []F) []F {
	type client struct {
		service string
		prefix  netip.Prefix
	}
	type aged struct {
		flow   F
		client client
		end    int64
	}
	all, ofService, ofClient := make([]aged, len(flows)), map[string]int{}, map[client]int{}
	for i, f := range flows {
		_, claim, timer := f.entry()
		all[i] = aged{f, client{claim.Service, budget.ClientOf(claim.Client)}, timer.deadline()}
		ofService[claim.Service]++
		ofClient[all[i].client]++
	}
	slices.SortFunc(all, func(a, b aged) int { return cmp.Compare(a.end, b.end) })
	all = surplusFirst(all, t.share, ofClient, func(a aged) client { return a.client })
	serviceShare := len(flows) / max(len(ofService), 1)
	all = surplusFirst(all, serviceShare, ofService, func(a aged) string { return a.client.service })
	order := make([]F, len(all))
	for i, a := range all {
		order[i] = a.flow
	}
	return order
}

// surplusFirst moves the first elements of each owner to the front, as many as it has beyond a share. It changes owned,
// which counts the elements of each owner.
func surplusFirst[E any, O comparable](list []E, share int, owned map[O]int, ownerOf func(E) O) []E {
	var surplus, within []E
	for _, e := range list {
		if owner := ownerOf(e); owned[owner] > share {
			owned[owner]--
			surplus = append(surplus, e)
		} else {
			within = append(within, e)
		}
	}
	return append(surplus, within...)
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
	key, claim, _ := f.entry()
	t.mu.Lock()
	if t.flows[key] == f {
		delete(t.flows, key)
		t.release(claim)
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
