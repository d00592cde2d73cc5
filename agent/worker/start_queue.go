package worker

import (
	"cmp"
	"runtime"
	"slices"
	"sync"
	"time"
)

const (
	// A node has placesPerCPU places for each processor, because a start also waits for the disk and the engine.
	placesPerCPU, maxPlaces = 4, 32
	// maxTurn is how long a task may keep its place. It then continues without one, so the queue always moves.
	maxTurn = 10 * time.Second
)

// startQueue limits how many tasks create or start their containers at the same time. It is safe for concurrent use.
type startQueue struct {
	mu      sync.Mutex
	free    int
	tickets uint64
	waiting []*turn // by ticket
}

// turn is a request for a place, and then its use.
type turn struct {
	ticket uint64
	begun  chan struct{} // closed when the task has its place
	limit  *time.Timer   // set while it has the place
}

func newStartQueue(places int) *startQueue {
	return &startQueue{free: cmp.Or(places, min(placesPerCPU*runtime.GOMAXPROCS(0), maxPlaces))}
}

// newTicket returns a number that is higher than all earlier ones, and than zero.
func (q *startQueue) newTicket() uint64 {
	q.mu.Lock()
	defer q.mu.Unlock()

	q.tickets++
	return q.tickets
}

// join requests a place. The lowest ticket gets the next one. The caller must call leave.
func (q *startQueue) join(ticket uint64) *turn {
	q.mu.Lock()
	defer q.mu.Unlock()

	t := &turn{ticket: ticket, begun: make(chan struct{})}
	behind, _ := slices.BinarySearchFunc(q.waiting, ticket+1, func(other *turn, next uint64) int {
		return cmp.Compare(other.ticket, next)
	})
	q.waiting = slices.Insert(q.waiting, behind, t)

	q.admitLocked()
	return t
}

// leave gives up a place, or the request for one. It may be called again.
func (q *startQueue) leave(t *turn) {
	q.mu.Lock()
	defer q.mu.Unlock()

	if t.limit == nil {
		q.waiting = slices.DeleteFunc(q.waiting, func(other *turn) bool { return other == t })
		return
	}

	t.limit.Stop()
	t.limit = nil
	q.free++
	q.admitLocked()
}

func (q *startQueue) admitLocked() {
	for q.free > 0 && len(q.waiting) > 0 {
		t := q.waiting[0]
		q.waiting = slices.Delete(q.waiting, 0, 1)
		q.free--

		t.limit = time.AfterFunc(maxTurn, func() { q.leave(t) })
		close(t.begun)
	}
}

func (t *turn) hasBegun() bool {
	select {
	case <-t.begun:
		return true
	default:
		return false
	}
}
