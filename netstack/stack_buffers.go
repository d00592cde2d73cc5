package netstack

import (
	"maps"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"gvisor.dev/gvisor/pkg/tcpip"

	"github.com/meshswarm/meshswarm/internal/budget"
)

// handshakeMemory is how long the shortest handshake with a node is remembered. It expires because the path may change.
const handshakeMemory = time.Minute

// reclaimEvery is the least time between two searches for idle buffers.
const reclaimEvery = time.Second

// stackBuffers lets the buffers of a stack's connections grow within the node's budget, as tcp_mem does on Linux.
// gVisor only limits each connection by itself. Safe for concurrent use.
type stackBuffers struct {
	budget  *budget.Account
	clock   tcpip.Clock
	large   atomic.Int32 // the receive buffers above thriftyBuffer
	crowded atomic.Bool  // at least crowd readers had stalled at the last search

	mu                  sync.Mutex
	grown               map[grownBuffer]struct{}
	reclaimed, searched tcpip.MonotonicTime
	// shortest has each node's shortest handshake. A single one says little, because a busy node answers late.
	shortest map[netip.Addr]handshake
}

// grownBuffer is a buffer that has taken memory from the budget: connBuffers, or a socketBuffer.
type grownBuffer interface {
	stalled(now tcpip.MonotonicTime) bool
	shrinkIfIdle()
}

type handshake struct {
	rtt time.Duration
	at  tcpip.MonotonicTime
}

func newStackBuffers(b *budget.Account, clock tcpip.Clock) *stackBuffers {
	return &stackBuffers{
		budget: b, clock: clock, reclaimed: clock.NowMonotonic(),
		grown: map[grownBuffer]struct{}{}, shortest: map[netip.Addr]handshake{},
	}
}

// isNear records the round trip of a handshake with a node, and reports whether the shortest recent one is below
// budget.NearRTT.
func (s *stackBuffers) isNear(node netip.Addr, rtt time.Duration) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	now := s.clock.NowMonotonic()
	if known, ok := s.shortest[node]; !ok || rtt <= known.rtt || now.Sub(known.at) > handshakeMemory {
		s.shortest[node] = handshake{rtt, now}
	}
	return s.shortest[node].rtt < budget.NearRTT
}

// grownEvery returns the buffers that have grown, and sets *last to now. If *last is less than interval ago, it does
// nothing, and due is false.
func (s *stackBuffers) grownEvery(interval time.Duration, last *tcpip.MonotonicTime) (grown []grownBuffer, due bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	now := s.clock.NowMonotonic()
	if now.Sub(*last) < interval {
		return nil, false
	}
	*last = now
	return slices.Collect(maps.Keys(s.grown)), true
}

// findStalled counts the grown buffers whose readers have stalled, at most once in readPeriod, and updates crowded.
func (s *stackBuffers) findStalled() {
	grown, due := s.grownEvery(readPeriod, &s.searched)
	if !due {
		return
	}
	stalled, now := 0, s.clock.NowMonotonic()
	for i := 0; i < len(grown) && stalled < crowd; i++ {
		if grown[i].stalled(now) {
			stalled++
		}
	}
	s.crowded.Store(stalled == crowd)
}

// reclaim takes back the buffers that have not been used since its last search. Otherwise connections that were fast
// once would keep others slow for as long as they are open.
func (s *stackBuffers) reclaim() {
	grown, _ := s.grownEvery(reclaimEvery, &s.reclaimed)
	for _, b := range grown {
		b.shrinkIfIdle()
	}
}

// reclaimIfScarce makes room for new connections before the budget has to refuse any.
func (s *stackBuffers) reclaimIfScarce() {
	if s.budget.Scarce() {
		s.reclaim()
	}
}
