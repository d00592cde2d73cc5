package device

import "sync"

// A serialQueue processes one peer's batches in one direction, one after another. A goroutine that finds it idle
// processes its batch itself. Otherwise it appends the batch, and another goroutine, which lives as long as there are
// batches, processes it.
type serialQueue struct {
	process func(*batch) // called once per batch, never concurrently
	// blocking makes push wait while the queue is full. Otherwise push refuses the batch.
	blocking bool

	mu          sync.Mutex
	busy        bool
	first, last *batch
	messages    int // in the queue
	notFull     sync.Cond
}

func (q *serialQueue) init(blocking bool, process func(*batch)) {
	q.blocking, q.process = blocking, process
	q.notFull.L = &q.mu
}

// tryAcquire reports whether the queue was idle. Then the caller may call process, and must release the queue.
func (q *serialQueue) tryAcquire() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.busy {
		return false
	}
	q.busy = true
	return true
}

// release ends what tryAcquire began, and starts processing the batches that were pushed meanwhile.
func (q *serialQueue) release() {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.first == nil {
		q.busy = false
		return
	}
	go q.run()
}

// push appends a batch. It returns false if the queue is full.
func (q *serialQueue) push(b *batch) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	for q.messages > 0 && q.messages+len(b.messages) > maxQueued {
		if !q.blocking {
			return false
		}
		q.notFull.Wait()
	}
	if q.last == nil {
		q.first = b
	} else {
		q.last.next = b
	}
	q.last = b
	q.messages += len(b.messages)
	if !q.busy {
		q.busy = true
		go q.run()
	}
	return true
}

// pop removes the first batch. If there is none, it returns nil, and the queue is idle.
func (q *serialQueue) pop() *batch {
	q.mu.Lock()
	defer q.mu.Unlock()
	b := q.first
	if b == nil {
		q.busy = false
		return nil
	}
	q.first, b.next = b.next, nil
	if q.first == nil {
		q.last = nil
	}
	q.messages -= len(b.messages)
	q.notFull.Broadcast()
	return b
}

func (q *serialQueue) run() {
	for b := q.pop(); b != nil; b = q.pop() {
		q.process(b)
	}
}
