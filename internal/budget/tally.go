package budget

import (
	"cmp"
	"maps"
	"net/netip"
	"slices"
	"time"

	"github.com/meshswarm/meshswarm/internal/wakeup"
)

// Cause is why traffic was refused or dropped. Its values are labels of a metric, and are sent to other nodes.
type Cause string

// Admit refuses for the first three causes. Callers report the others with Drop and LackPort.
const (
	// NoMemory and NoFiles: the service has all the memory, or all the descriptors, that it can get.
	NoMemory Cause = "memory"
	NoFiles  Cause = "files"
	// ClientShare: one client that is not preferred has a large part of that.
	ClientShare Cause = "client"
	// UDPFlows: a flow that was still in use had to make room for a new one.
	UDPFlows Cause = "udp-flows"
	// UDPBurst: datagrams did not fit into the node's socket.
	UDPBurst Cause = "udp-burst"
	// Attempts: too many of a task's connections to the outside were waiting for an answer.
	Attempts Cause = "attempts"
	// NoPorts: the service could get no source port of the machine for a connection to the outside.
	NoPorts Cause = "ports"
)

// Causes returns all causes.
func Causes() []Cause {
	return []Cause{NoMemory, NoFiles, ClientShare, UDPFlows, UDPBurst, Attempts, NoPorts}
}

func (c Cause) isRefusal() bool { return c == NoMemory || c == NoFiles || c == ClientShare }

const (
	// shortageGap is the time without a refusal or drop after which a shortage is over.
	shortageGap = time.Minute
	// persistence is how long drops must recur to be a shortage. Any network drops some of a burst.
	persistence = 10 * time.Second
)

// Shortage is a series of refusals or drops of one service, with one cause.
type Shortage struct {
	Service string
	Cause   Cause
	Count   uint64
	// Client is who was refused last. It is invalid for drops.
	Client netip.Prefix
	// Destination is the last one for which there was no port. It is invalid for other causes, and for UDP sockets.
	Destination netip.AddrPort
}

type shortageKey struct {
	service string
	cause   Cause
}

// series is a Shortage with the times of its first and last event.
type series struct {
	Shortage
	first, last time.Time
}

func (s *series) isOver() bool { return time.Since(s.last) >= shortageGap }

// tally counts refusals and drops. The zero value is ready.
type tally struct {
	totals map[Cause]uint64
	recent map[shortageKey]*series
}

func (t *tally) add(service string, cause Cause, client netip.Prefix, n uint64) *series {
	if t.totals == nil {
		t.totals, t.recent = map[Cause]uint64{}, map[shortageKey]*series{}
	}
	t.totals[cause] += n
	key, now := shortageKey{service, cause}, time.Now()
	s := t.recent[key]
	if s == nil || s.isOver() {
		t.forget()
		s = &series{Service: service, Cause: cause, first: now}
		t.recent[key] = s
	}
	s.Count += n
	s.Client, s.last = client, now
	return s
}

func (t *tally) forget() {
	maps.DeleteFunc(t.recent, func(_ shortageKey, s *series) bool { return s.isOver() })
}

func (t *tally) current() []Shortage {
	t.forget()
	var found []Shortage
	for _, s := range t.recent {
		if s.Cause.isRefusal() || s.Cause == NoPorts || s.last.Sub(s.first) >= persistence {
			found = append(found, s.Shortage)
		}
	}
	slices.SortFunc(found, func(a, b Shortage) int {
		return cmp.Or(cmp.Compare(b.Count, a.Count), cmp.Compare(a.Service, b.Service), cmp.Compare(a.Cause, b.Cause))
	})
	return found
}

// Drop counts n datagrams, flows or attempts of a service that the node has given up.
func (b *Account) Drop(service string, cause Cause, n uint64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.tally.add(service, cause, netip.Prefix{}, n)
}

// LackPort counts a connection of a service for which there was no source port. That is a shortage at once, because
// ports stay in use for a minute.
func (b *Account) LackPort(service string, to netip.AddrPort) {
	b.mu.Lock()
	defer b.mu.Unlock()

	s := b.tally.add(service, NoPorts, netip.Prefix{}, 1)
	s.Destination = to

	wakeup.Send(b.changed)
}

// Total returns how many refusals or drops have had a cause.
func (b *Account) Total(cause Cause) uint64 {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.tally.totals[cause]
}
