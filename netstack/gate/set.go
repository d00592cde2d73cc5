package gate

import (
	"maps"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/meshswarm/meshswarm/internal/wakeup"
)

// Set has the gates of a node. A nil Set has none. It is safe for concurrent use, but calls of Apply must not overlap.
type Set struct {
	table    atomic.Pointer[table]
	changed  chan struct{} // capacity 1: Usage has changed
	replaced chan struct{} // closed by Retire
	retiring sync.Once

	mu sync.Mutex
	// used has the gates that have had a client. A gate that has left the table stays until its idle time has passed.
	used map[*Gate]use
}

// use has either the Cause of a gate's present clients, which may be empty, or the time when the last one left.
type use struct {
	cause     string
	idleSince time.Time
}

func (u use) isIdle() bool { return !u.idleSince.IsZero() }

// table is immutable.
type table struct {
	gates   map[string]entry      // by service
	members map[netip.Addr]string // the stacks of tasks
}

type entry struct {
	*Gate
	stack string
	// own closes and opens with Gate, and reports no use. The tasks in callers pass it instead.
	own     *Gate
	callers []netip.Addr
}

// NewSet returns a Set without gates.
func NewSet() *Set {
	return &Set{changed: make(chan struct{}, 1), replaced: make(chan struct{}), used: map[*Gate]use{}}
}

// Apply gives each service in specs a gate, and removes the others. members has the stacks of tasks, by their
// addresses. Apply calls route after it has closed gates, and before it opens any, so that no client passes while the
// routes to its service are missing.
//
// The first call counts each service as just used, because an earlier process may have had clients.
func (s *Set) Apply(specs map[string]Spec, members map[netip.Addr]string, route func()) {
	last := s.table.Load()
	isFirst := last == nil
	if isFirst {
		last = &table{}
	}

	next := &table{gates: make(map[string]entry, len(specs)), members: members}
	for service, spec := range specs {
		e, exists := last.gates[service]
		if !exists {
			e = entry{Gate: &Gate{set: s, service: service}, own: &Gate{set: s, service: service}}
		}
		e.stack, e.callers = spec.Stack, spec.Callers
		e.follow(spec)
		e.own.follow(Spec{Closed: spec.Closed, Since: spec.Since, Limit: spec.Limit})
		next.gates[service] = e

		if isFirst && !spec.isAsleep() {
			e.Enter(nil)
			e.Leave()
		}
	}
	s.table.Store(next.with(last))

	route()

	s.table.Store(next)
	always := func(Spec) bool { return true }
	for service, e := range last.gates {
		if !specs[service].Closed {
			e.own.openIf(always)
			e.openIf(always)
		}
	}
}

// with returns a table that also has the gates and the callers which only last has.
func (t *table) with(last *table) *table {
	both := &table{gates: map[string]entry{}, members: t.members}
	maps.Copy(both.gates, last.gates)
	for service, e := range t.gates {
		e.callers = slices.Concat(e.callers, last.gates[service].callers)
		both.gates[service] = e
	}
	return both
}

// Of returns the gate that a service's clients have to pass, or nil. task is the client's address if it is a task, and
// otherwise the zero Addr.
func (s *Set) Of(service string, task netip.Addr) *Gate {
	if s == nil {
		return nil
	}
	t := s.table.Load()
	if t == nil {
		return nil
	}

	e := t.gates[service]
	switch {
	case !task.IsValid() || t.members[task] != e.stack:
		return e.Gate
	case slices.Contains(e.callers, task):
		return e.own
	}
	return nil
}

// Usage returns the services that have had a client within their idle time. Each of them is in causes, which has the
// Cause of its present clients or "". idle has those whose last client has left at least Linger ago, and when it did.
func (s *Set) Usage() (causes map[string]string, idle map[string]time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()

	// A service may have lost its gate, and got a new one.
	causes, idle = make(map[string]string, len(s.used)), map[string]time.Time{}
	for g, u := range s.used {
		causes[g.service] = max(causes[g.service], u.cause)
		if u.idleSince.After(idle[g.service]) {
			idle[g.service] = u.idleSince
		}
	}
	for g, u := range s.used {
		if !u.isIdle() {
			delete(idle, g.service)
		}
	}
	return causes, idle
}

// Changed returns a channel that gets a value after Usage has changed. It is for one receiver.
func (s *Set) Changed() <-chan struct{} { return s.changed }

// Retire makes all clients that wait, or would have to, give up. Call it when no further Apply will come.
func (s *Set) Retire() { s.retiring.Do(func() { close(s.replaced) }) }

func (s *Set) report(g *Gate, u use) {
	s.mu.Lock()
	defer s.mu.Unlock()

	s.used[g] = u
	wakeup.Send(s.changed)
}

func (s *Set) withdraw(g *Gate) {
	s.mu.Lock()
	defer s.mu.Unlock()

	delete(s.used, g)
	wakeup.Send(s.changed)
}
