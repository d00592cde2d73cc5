// Package budget limits the memory and the file descriptors that a node spends on traffic: connections, requests and
// their buffers. It only keeps the account. Callers claim what their work costs before they begin, and release it
// afterwards.
//
// As the budget fills, it refuses in this order:
//
//	Grow    what only makes traffic faster, such as larger buffers. It has half of the memory at most, and none of
//	        the last quarter
//	Admit   new work of clients that already use a lot, then of services that do, and finally of everyone
//
// The swarm's own traffic only calls Grow, so it is never refused.
package budget

import (
	"errors"
	"math"
	"net/netip"
	"sync"
	"time"

	"github.com/meshswarm/meshswarm/internal/wakeup"
)

const (
	// machineShare: the budget is one part in so many of the memory. Tasks, the garbage collector and the kernel's
	// sockets need the rest.
	machineShare = 4
	minSize      = 32 << 20
	// unknownMemory is assumed if the size of the machine's memory is unknown.
	unknownMemory = 16 << 30
	// The process keeps one part in ownFileShare of its descriptors for its other work, and at least minOwnFiles.
	ownFileShare = 16
	minOwnFiles  = 128
	// step is by how many bytes the use changes between two signals of Changed.
	step = 4 << 20
)

// StackConn is the cost in bytes of a TCP connection in the node's gVisor stack while its buffers are empty.
const StackConn = 10 << 10

// The sizes in bytes that the buffers of such a connection start with. Each has room for TCP's first window.
const (
	FirstReceiveBuffer = 32 << 10
	FirstSendBuffer    = 16 << 10
)

// NearRTT is the round-trip time below which a peer counts as near, so that small TCP windows barely slow it down.
const NearRTT = 2 * time.Millisecond

// ErrExhausted is the error of work that a budget has refused.
var ErrExhausted = errors.New("the node's memory budget for traffic is used up")

// Claim is what one piece of work holds, and for whom.
type Claim struct {
	// Service is the ID of the service that the work is for. It is empty if there is none, or it is not known yet.
	Service string
	Client  netip.Addr
	// Bytes is memory, and Files counts descriptors.
	Bytes, Files int64
	// Preferred is for work that is under way, or that a task or a trusted proxy asks for. Such a client gets more.
	Preferred bool
}

// amount is what a node, a service or a client holds.
type amount struct{ bytes, files int64 }

// clientKey is a client of one service. Behind a NAT or a load balancer, all services have the same client.
type clientKey struct {
	service string
	client  netip.Prefix
}

// Account is the budget of one node. It is safe for concurrent use.
type Account struct {
	size    int64
	changed chan struct{}

	mu        sync.Mutex
	files     int64  // the descriptors that claims may hold
	used      amount // includes grown
	grown     int64
	services  map[string]amount
	clients   map[clientKey]amount
	signalled int64 // used.bytes, when changed was last signalled
	tally     tally
}

// New returns a budget of so many bytes, and any number of descriptors.
func New(size int64) *Account {
	return &Account{
		size: size, files: math.MaxInt32, changed: make(chan struct{}, 1),
		services: map[string]amount{}, clients: map[clientKey]amount{},
	}
}

// ForMemory returns the budget of a node that can use so much memory. 0 means that the amount is unknown.
func ForMemory(total uint64) *Account {
	if total == 0 {
		total = unknownMemory
	}
	return New(max(int64(total/machineShare), minSize))
}

// WithFileLimit limits a new budget to the descriptors that a process with this RLIMIT_NOFILE can spare, and returns
// it.
func (b *Account) WithFileLimit(open uint64) *Account {
	limit := int64(min(open, math.MaxInt32))
	b.files = limit - max(limit/ownFileShare, minOwnFiles)
	return b
}

// ClientOf returns the prefix that counts as one client: an IPv4 address, or a /64 of IPv6, which one party can easily
// control.
func ClientOf(addr netip.Addr) netip.Prefix {
	addr = addr.Unmap()
	client, _ := addr.Prefix(min(addr.BitLen(), 64)) // the length fits the address
	return client
}

// Admit takes a claim if the shares of its service and its client allow it, and reports whether the work may begin.
// Otherwise it counts a refusal.
func (b *Account) Admit(c Claim) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if cause := b.lackLocked(c); cause != "" {
		b.tally.add(c.Service, cause, ClientOf(c.Client), 1)
		wakeup.Send(b.changed)
		return false
	}
	b.addLocked(c, c.Bytes, c.Files)
	return true
}

// Lack returns why Admit would refuse a claim, or "". It counts nothing, so the caller can make room first.
func (b *Account) Lack(c Claim) Cause {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.lackLocked(c)
}

func (b *Account) lackLocked(c Claim) Cause {
	service, client := b.services[c.Service], b.clients[clientKey{c.Service, ClientOf(c.Client)}]
	memory := holdings{size: b.size, all: b.used.bytes, service: service.bytes, client: client.bytes}
	if cause := memory.lack(c.Bytes, c.Preferred, NoMemory); cause != "" {
		return cause
	}
	files := holdings{size: b.files, all: b.used.files, service: service.files, client: client.files}
	return files.lack(c.Files, c.Preferred, NoFiles)
}

// Charge takes a claim even if that exceeds the budget.
func (b *Account) Charge(c Claim) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.addLocked(c, c.Bytes, c.Files)
}

// Release gives back a claim of Admit or Charge.
func (b *Account) Release(c Claim) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.addLocked(c, -c.Bytes, -c.Files)
}

// Replace releases one claim and charges another, in one step.
func (b *Account) Replace(old, next Claim) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.addLocked(old, -old.Bytes, -old.Files)
	b.addLocked(next, next.Bytes, next.Files)
}

func (b *Account) addLocked(owner Claim, bytes, files int64) {
	addTo(b.services, owner.Service, bytes, files)
	addTo(b.clients, clientKey{owner.Service, ClientOf(owner.Client)}, bytes, files)
	b.used.files += files
	b.useLocked(bytes)
}

func addTo[K comparable](held map[K]amount, key K, bytes, files int64) {
	sum := amount{held[key].bytes + bytes, held[key].files + files}
	if sum == (amount{}) {
		delete(held, key)
		return
	}
	held[key] = sum
}

func (b *Account) useLocked(bytes int64) {
	b.used.bytes += bytes
	if max(b.used.bytes-b.signalled, b.signalled-b.used.bytes) >= step {
		b.signalled = b.used.bytes
		wakeup.Send(b.changed)
	}
}

// SetAside makes the budget smaller by descriptors that count for no service's share, such as listeners. A negative
// number gives them back.
func (b *Account) SetAside(files int64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.files -= files
}

// Grow takes between least and most bytes for a buffer that has already grown by held bytes, and returns how many it
// took. It returns 0 if it cannot spare least. No buffer gets more than a quarter of what is left for growth, so some
// always remains for the next.
func (b *Account) Grow(held, least, most int64) int64 {
	b.mu.Lock()
	defer b.mu.Unlock()
	left := min(b.size/2-b.grown, b.size-b.size/4-b.used.bytes)
	n := min(most, (left+held)/4-held)
	if n < least {
		return 0
	}
	b.grown += n
	b.useLocked(n)
	return n
}

// Shrink gives back n bytes of Grow.
func (b *Account) Shrink(n int64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.grown -= n
	b.useLocked(-n)
}

// Size returns the bytes of the whole budget.
func (b *Account) Size() int64 { return b.size }

// Scarce reports whether more than half of the memory is in use, so that idle buffers should shrink.
func (b *Account) Scarce() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.used.bytes > b.size/2
}

// FreeFiles returns how many descriptors are left for claims.
func (b *Account) FreeFiles() int64 {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.files - b.used.files
}

// Changed returns a channel that is signalled after a refusal, and after the use has changed by a few MiB. It supports
// only one reader.
func (b *Account) Changed() <-chan struct{} { return b.changed }

// Report describes an Account at one moment.
type Report struct {
	// Size and Used are bytes.
	Size, Used int64
	// Refusals counts the calls of Admit that have failed. Refusing is set for a minute after each.
	Refusals uint64
	Refusing bool
	// Shortages are the refusals of the last minute, and the drops that persist, the most frequent first.
	Shortages []Shortage
}

// State returns the present state.
func (b *Account) State() Report {
	b.mu.Lock()
	defer b.mu.Unlock()
	s := Report{Size: b.size, Used: b.used.bytes, Shortages: b.tally.current()}
	for cause, n := range b.tally.totals {
		if cause.isRefusal() {
			s.Refusals += n
		}
	}
	for _, shortage := range s.Shortages {
		s.Refusing = s.Refusing || shortage.Cause.isRefusal()
	}
	return s
}
