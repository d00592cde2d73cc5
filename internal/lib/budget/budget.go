// Package budget limits the memory that a node spends on traffic: connections, requests and their buffers. It only
// keeps the account. Callers estimate what their work costs, take that before they begin, and give it back afterwards.
//
// As the budget fills, memory is refused in this order:
//
//	Grow    what only makes traffic faster, such as larger buffers. It has half of the budget at most
//	Admit   new work: first for clients that already use a lot, and finally for everyone
//	Extend  work that is under way, or that a task or a trusted proxy asks for
//
// The swarm's own traffic only calls Grow, so it is never refused.
package budget

import (
	"errors"
	"net/netip"
	"sync"
	"time"

	"github.com/meshswarm/meshswarm/internal/lib/wakeup"
)

const (
	// machineShare: the budget is one part in so many of the memory. Tasks, the garbage collector and the kernel's
	// sockets need the rest.
	machineShare = 4
	minSize      = 32 << 20
	// unknownMemory is assumed if the size of the machine's memory is unknown.
	unknownMemory = 16 << 30
	// step is by how many bytes the use changes between two signals of Changed.
	step = 4 << 20
	// refusingFor is how long a refusal shows in State.Refusing.
	refusingFor = time.Minute
)

// StackConn is the cost in bytes of a TCP connection in the node's gVisor stack, including its initial buffers. A
// caller that admits a client adds it for each such connection that the client needs.
const StackConn = 60 << 10

// NearRTT is the round-trip time below which a peer counts as near, so that small TCP windows barely slow it down.
const NearRTT = 2 * time.Millisecond

// ErrExhausted is the error of work that a budget has refused.
var ErrExhausted = errors.New("the node's memory budget for traffic is used up")

// Budget is the account of one node. All sizes are bytes. It is safe for concurrent use.
type Budget struct {
	size    int64
	changed chan struct{}

	mu        sync.Mutex
	used      int64 // includes grown
	grown     int64
	clients   map[netip.Prefix]int64
	signalled int64 // used, when changed was last signalled
	refusals  uint64
	refusedAt time.Time
	refused   netip.Prefix
}

// New returns a budget of a size.
func New(size int64) *Budget {
	return &Budget{size: size, changed: make(chan struct{}, 1), clients: map[netip.Prefix]int64{}}
}

// ForMemory returns the budget of a node that can use so much memory. 0 means that the amount is unknown.
func ForMemory(total uint64) *Budget {
	if total == 0 {
		total = unknownMemory
	}
	return New(max(int64(total/machineShare), minSize))
}

// ClientOf returns the prefix that counts as one client: an IPv4 address, or a /64 of IPv6, which one party can easily
// control.
func ClientOf(addr netip.Addr) netip.Prefix {
	addr = addr.Unmap()
	client, _ := addr.Prefix(min(addr.BitLen(), 64)) // the length fits the address
	return client
}

// Admit takes n bytes for new work of a client, and reports whether the work may begin. One client gets at most two
// thirds of the budget, which is generous because many users may share an address. The last quarter is reserved for
// clients that use little, so a few greedy clients cannot lock the others out.
func (b *Budget) Admit(from netip.Addr, n int64) bool {
	return b.take(from, n, func(own, free int64) bool {
		hasLittle := own <= free/16
		withinShare := own <= 2*free && free >= b.size/4
		return hasLittle || withinShare
	})
}

// Extend is like Admit, for work that has precedence. It reserves only the last eighth for clients that use little.
func (b *Budget) Extend(from netip.Addr, n int64) bool {
	return b.take(from, n, func(own, free int64) bool { return own <= free/4 || free >= b.size/8 })
}

// Charge takes n bytes for a client, even if that exceeds the budget.
func (b *Budget) Charge(from netip.Addr, n int64) {
	b.take(from, n, func(_, _ int64) bool { return true })
}

// take takes n bytes if allowed returns true. allowed receives the client's use and the free bytes as they would be
// afterwards.
func (b *Budget) take(from netip.Addr, n int64, allowed func(own, free int64) bool) bool {
	client := ClientOf(from)
	b.mu.Lock()
	defer b.mu.Unlock()
	own := b.clients[client] + n
	if !allowed(own, b.size-b.used-n) {
		b.refusals++
		b.refusedAt, b.refused = time.Now(), client
		wakeup.Send(b.changed)
		return false
	}
	b.clients[client] = own
	b.addLocked(n)
	return true
}

// Release gives back n bytes of Admit, Extend or Charge.
func (b *Budget) Release(from netip.Addr, n int64) {
	client := ClientOf(from)
	b.mu.Lock()
	defer b.mu.Unlock()
	if own := b.clients[client] - n; own == 0 {
		delete(b.clients, client)
	} else {
		b.clients[client] = own
	}
	b.addLocked(-n)
}

// Grow takes between least and most bytes for a buffer that has already grown by held bytes, and returns how many it
// took. It returns 0 if it cannot spare least. No buffer gets more than a quarter of what is left for growth, so some
// always remains for the next.
func (b *Budget) Grow(held, least, most int64) int64 {
	b.mu.Lock()
	defer b.mu.Unlock()
	left := min(b.size/2-b.grown, b.size-b.size/8-b.used)
	n := min(most, (left+held)/4-held)
	if n < least {
		return 0
	}
	b.grown += n
	b.addLocked(n)
	return n
}

// Shrink gives back n bytes of Grow.
func (b *Budget) Shrink(n int64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.grown -= n
	b.addLocked(-n)
}

func (b *Budget) addLocked(n int64) {
	b.used += n
	if max(b.used-b.signalled, b.signalled-b.used) >= step {
		b.signalled = b.used
		wakeup.Send(b.changed)
	}
}

// Size returns the whole budget.
func (b *Budget) Size() int64 { return b.size }

// Changed returns a channel that is signalled after a refusal, and after the use has changed by a few MiB. It supports
// only one reader.
func (b *Budget) Changed() <-chan struct{} { return b.changed }

// State describes a Budget at one moment.
type State struct {
	Size, Used int64
	// Refusals counts the calls of Admit and Extend that have failed. Refusing is set for a minute after each.
	Refusals uint64
	Refusing bool
	// Refused is the client of the last refusal.
	Refused netip.Prefix
}

// State returns the present state.
func (b *Budget) State() State {
	b.mu.Lock()
	defer b.mu.Unlock()
	return State{
		Size: b.size, Used: b.used, Refusals: b.refusals, Refused: b.refused,
		Refusing: b.refusals > 0 && time.Since(b.refusedAt) < refusingFor,
	}
}
