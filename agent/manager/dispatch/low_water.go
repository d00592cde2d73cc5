package dispatch

import (
	"cmp"
	"math"
	"slices"
	"sync"

	"github.com/meshswarm/meshswarm/internal/keyheap"
)

// Each delta carries the store index that it was made from (Index). The node reports that index back once it routes
// packets by these assignments (Applied). A node that no change concerns sends nothing, and counts as up to date.
// Sessions that asked for an index (Ask) receive the low-water mark as soon as it reaches that index (Known,
// Client.WaitForIndex). Before a node stops a task, it asks for the index at which the task was told to stop. A new
// leader's mark begins at zero, and is valid again when every node has a session.

// lowWater is the low-water mark of the assignments: the index up to which the store is in effect on every node that is
// ready. Sessions can wait for it to reach an index.
//
// A node is up to date with the store while no change that concerns it is on its way. Otherwise it has the index that
// it reported last. A node without a session holds the mark where it was when the session ended, until the node has
// applied its assignments in a new one, or is down.
type lowWater struct {
	mu    sync.Mutex
	index uint64 // of the store, as far as advance was called
	nodes map[string]*progress
	// behind are the ready nodes that may not be up to date, with the index that they have.
	behind *keyheap.Heap[string, uint64]
	// waiting are the sessions that wait for the mark, with the lowest index that they wait for.
	waiting *keyheap.Heap[*session, uint64]
}

// progress is how far one node follows the store.
type progress struct {
	ready   bool     // only ready nodes count
	session *session // nil: none
	// concerned is the latest index with a change that concerns the node. It is the constant unsent until the session
	// has sent its first delta.
	concerned uint64
	// seen is the index up to which the session has computed updates. sent is the index of the last update that was not
	// empty, and so was sent as a delta.
	seen, sent uint64
	// applied is the index that is in effect on the node at least.
	applied uint64
}

// unsent is an index that no delta has: the session must still send its first one.
const unsent = math.MaxUint64

func newLowWater() *lowWater {
	return &lowWater{
		nodes:   map[string]*progress{},
		behind:  keyheap.New[string](cmp.Less[uint64]),
		waiting: keyheap.New[*session](cmp.Less[uint64]),
	}
}

// inForce returns the index up to which the store is in effect on the node, at least.
func (p *progress) inForce() uint64 {
	if p.applied >= p.sent {
		return p.seen
	}
	return p.applied
}

// upToDate reports whether no change that concerns the node is on its way. Then it stays up to date with changes that
// do not concern it.
func (p *progress) upToDate() bool { return p.session != nil && p.inForce() >= p.concerned }

// concern records that changes up to index concern the node.
func (p *progress) concern(index uint64) {
	if p.sent != unsent {
		p.concerned = index
	}
}

// progressOf returns a node's progress, which it creates if necessary. It needs mu.
func (l *lowWater) progressOf(node string) *progress {
	p := l.nodes[node]
	if p == nil {
		p = &progress{sent: unsent, concerned: unsent}
		l.nodes[node] = p
	}
	return p
}

// update adds the node to l.behind or removes it, after a change of its progress. It needs mu.
func (l *lowWater) update(node string, p *progress) {
	if !p.ready || p.upToDate() {
		l.behind.Remove(node)
	} else {
		l.behind.Set(node, p.inForce())
	}
	if !p.ready && p.session == nil {
		delete(l.nodes, node)
	}
}

// notify sends the mark to the sessions whose index it has reached. It needs mu.
func (l *lowWater) notify() {
	mark := l.mark()
	for {
		s, index, ok := l.waiting.Min()
		if !ok || index > mark {
			return
		}
		i, _ := slices.BinarySearch(s.waitingFor, mark+1)
		s.waitingFor = slices.Delete(s.waitingFor, 0, i)
		if len(s.waitingFor) == 0 {
			l.waiting.Remove(s)
		} else {
			l.waiting.Set(s, s.waitingFor[0])
		}
		s.schedule(func() { s.lowWaterMark = mark })
	}
}

// mark returns the low-water mark. It needs mu.
func (l *lowWater) mark() uint64 {
	if _, index, ok := l.behind.Min(); ok {
		return min(index, l.index)
	}
	return l.index
}

// start begins a term: these nodes are ready, and it is unknown how far they follow the store.
func (l *lowWater) start(index uint64, ready []string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.index = index
	isReady := map[string]bool{}
	for _, id := range ready {
		isReady[id] = true
		l.progressOf(id)
	}
	for id, p := range l.nodes {
		p.ready = isReady[id]
		p.concern(index)
		l.update(id, p)
	}
	l.notify()
}

// setReady records whether a node is ready.
func (l *lowWater) setReady(node string, ready bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	p := l.nodes[node]
	if p == nil && !ready {
		return
	}
	p = l.progressOf(node)
	p.ready = ready
	l.update(node, p)
	l.notify()
}

// advance records the store's new index, and which nodes its changes since the last call concern.
func (l *lowWater) advance(index uint64, concerned []string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, id := range concerned {
		p := l.nodes[id]
		if p == nil {
			continue
		}
		if p.upToDate() {
			// Up to now it was up to date with the store.
			p.seen = max(p.seen, l.index)
			p.applied = max(p.applied, min(p.sent, l.index))
		}
		p.concern(index)
	}
	l.index = index
	for _, id := range concerned {
		if p := l.nodes[id]; p != nil {
			l.update(id, p)
		}
	}
	l.notify()
}

// addSession records that a node has a new session, which has not sent it anything yet.
func (l *lowWater) addSession(s *session) {
	l.mu.Lock()
	defer l.mu.Unlock()
	p := l.progressOf(s.node)
	if p.session != nil {
		l.waiting.Remove(p.session)
	}
	p.session = s
	p.applied = 0
	p.sent = unsent
	p.seen = 0
	p.concerned = unsent
	l.update(s.node, p)
}

// removeSession records that a session has ended. Its node stays at the index that it has.
func (l *lowWater) removeSession(s *session) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.waiting.Remove(s)
	p := l.nodes[s.node]
	if p == nil || p.session != s {
		return
	}
	applied := p.inForce()
	if p.upToDate() {
		applied = max(applied, l.index)
	}
	p.session = nil
	p.applied = applied
	p.sent = unsent
	p.seen = 0
	p.concerned = unsent
	l.update(s.node, p)
}

// computed records that a session has computed its node's update up to index. sends: the update is not empty, and is
// sent now.
func (l *lowWater) computed(s *session, index uint64, sends bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	p := l.nodes[s.node]
	if p == nil || p.session != s {
		return
	}
	if p.applied >= p.sent {
		p.applied = max(p.applied, p.seen)
	}
	if sends && p.sent == unsent {
		p.concerned = index
	}
	p.seen = index
	if sends {
		p.sent = index
	}
	l.update(s.node, p)
	l.notify()
}

// applied records the index that is in effect on a node.
func (l *lowWater) applied(s *session, index uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	p := l.nodes[s.node]
	if p == nil || p.session != s || p.sent == unsent {
		return
	}
	p.applied = min(max(p.applied, index), p.sent)
	l.update(s.node, p)
	l.notify()
}

// maxWaitingFor limits the indexes that one session waits for. Beyond it the lowest are dropped: the answer to a higher
// index covers them too, only later.
const maxWaitingFor = 256

// ask makes a session wait for indexes. It gets the mark through s.lowWaterMark when the mark reaches each of them.
func (l *lowWater) ask(s *session, indexes []uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if p := l.nodes[s.node]; p == nil || p.session != s {
		return
	}
	s.waitingFor = append(s.waitingFor, indexes...)
	slices.Sort(s.waitingFor)
	s.waitingFor = slices.Compact(s.waitingFor)
	s.waitingFor = s.waitingFor[max(0, len(s.waitingFor)-maxWaitingFor):]
	if len(s.waitingFor) > 0 {
		l.waiting.Set(s, s.waitingFor[0])
	}
	l.notify()
}
