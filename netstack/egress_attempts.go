package netstack

import (
	"container/list"
	"net/netip"
	"sync"
	"time"

	"gvisor.dev/gvisor/pkg/tcpip/stack"
)

const (
	// The attempts of a task to one destination, of a task, and of all tasks.
	maxDestinationAttempts = 256
	maxTaskAttempts        = 512
	maxAttempts            = 4096
	// attemptGrace is how long an attempt keeps its place in any case. Otherwise, in a burst to a healthy destination,
	// each attempt would be displaced before its answer. It is also when a task repeats its SYN.
	attemptGrace = time.Second
)

// attempts limits the connections that tasks are opening to the outside, because tcp.Forwarder has neither SYN cookies
// nor a limit for each source. Safe for concurrent use.
//
// A task that gives up sends nothing, so its attempt looks like one that still waits. At a limit, a new attempt
// therefore displaces the oldest. If the task has not given that one up, its next SYN starts it again.
type attempts struct {
	limits attemptLimits
	grace  time.Duration

	mu     sync.Mutex
	byID   map[stack.TransportEndpointID]*attempt
	groups map[attemptKey]*attemptGroup
}

// attemptLimits has the limit for each of an attempt's groups, from the narrowest to the widest.
type attemptLimits [3]int

// attemptKey names a group: the attempts of a task to a destination, those of a task, or all.
type attemptKey struct {
	task netip.Addr
	to   netip.AddrPort
}

type attemptGroup struct {
	key     attemptKey
	count   int
	dialing list.List // of *attempt, the oldest first
}

type attempt struct {
	began     time.Time
	groups    [len(attemptLimits{})]*attemptGroup
	places    [len(attemptLimits{})]*list.Element // in the groups' lists, while cancel is set
	cancel    func()                              // ends the dial; nil before and after it
	displaced bool                                // it no longer counts in its groups
}

func newAttempts(limits attemptLimits) *attempts {
	return &attempts{
		limits: limits, grace: attemptGrace,
		byID: map[stack.TransportEndpointID]*attempt{}, groups: map[attemptKey]*attemptGroup{},
	}
}

// admission is the result of a SYN.
type admission int

const (
	admitted admission = iota // release must follow
	repeated                  // the attempt is under way
	noRoom
)

// admit counts the attempt that a SYN begins.
func (s *attempts) admit(id stack.TransportEndpointID) admission {
	task, to := id.Remote, id.Local
	keys := [...]attemptKey{{task.Addr(), to}, {task: task.Addr()}, {}}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.byID[id] != nil {
		return repeated
	}
	for i, key := range keys {
		g := s.groups[key]
		full := g != nil && g.count >= s.limits[i]
		if full && !s.displaceLocked(g) {
			return noRoom
		}
	}
	a := &attempt{began: time.Now()}
	for i, key := range keys {
		if s.groups[key] == nil {
			s.groups[key] = &attemptGroup{key: key}
		}
		a.groups[i] = s.groups[key]
		a.groups[i].count++
	}
	s.byID[id] = a
	return admitted
}

// displaceLocked ends the oldest dial of a group, and reports whether there was one that has had its time.
func (s *attempts) displaceLocked(g *attemptGroup) bool {
	if g.dialing.Len() == 0 {
		return false
	}
	oldest := g.dialing.Front().Value.(*attempt)
	if time.Since(oldest.began) < s.grace {
		return false
	}
	oldest.cancel()
	oldest.stopDialing()
	s.uncountLocked(oldest)
	oldest.displaced = true
	return true
}

// beginDial allows an admitted attempt to be displaced, until endDial. cancel must not block.
func (s *attempts) beginDial(id stack.TransportEndpointID, cancel func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	a := s.byID[id]
	a.cancel = cancel
	for i, g := range a.groups {
		a.places[i] = g.dialing.PushBack(a)
	}
}

// endDial reports whether the attempt was displaced. If not, it now keeps its place: the handshake with the task cannot
// be cancelled.
func (s *attempts) endDial(id stack.TransportEndpointID) (displaced bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	a := s.byID[id]
	if !a.displaced {
		a.stopDialing()
	}
	return a.displaced
}

func (a *attempt) stopDialing() {
	a.cancel = nil
	for i, g := range a.groups {
		g.dialing.Remove(a.places[i])
	}
}

// release forgets an admitted attempt that is not dialing. The forwarder must be done with it, or it would ignore the
// SYN of the next attempt with that ID.
func (s *attempts) release(id stack.TransportEndpointID) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if a := s.byID[id]; !a.displaced {
		s.uncountLocked(a)
	}
	delete(s.byID, id)
}

func (s *attempts) uncountLocked(a *attempt) {
	for _, g := range a.groups {
		g.count--
		if g.count == 0 {
			delete(s.groups, g.key)
		}
	}
}
