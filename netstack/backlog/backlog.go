package backlog

import (
	"sync"
	"sync/atomic"

	"gvisor.dev/gvisor/pkg/tcpip/stack"
)

// size is how many packets may wait.
const size = 16

// A Queue writes packets in order, in a goroutine that lives as long as there are some. The zero value is ready. Safe
// for concurrent use.
type Queue struct {
	once    sync.Once
	pkts    chan *stack.PacketBuffer
	waiting atomic.Int32 // also the one that is being written
	writer  sync.WaitGroup
}

// Busy reports whether a packet has not been written yet.
func (q *Queue) Busy() bool { return q.waiting.Load() > 0 }

// Push takes a reference to a packet, and has write called with it. It waits while the queue is full. write must be the
// same in all calls, and must not push.
func (q *Queue) Push(pb *stack.PacketBuffer, write func(*stack.PacketBuffer)) {
	q.once.Do(func() { q.pkts = make(chan *stack.PacketBuffer, size) })
	if q.waiting.Add(1) == 1 {
		q.writer.Go(func() {
			for more := true; more; more = q.waiting.Add(-1) > 0 {
				next := <-q.pkts
				write(next)
				next.DecRef()
			}
		})
	}
	q.pkts <- pb.IncRef()
}

// Wait returns when all packets have been written. Nothing may be pushed meanwhile.
func (q *Queue) Wait() { q.writer.Wait() }
