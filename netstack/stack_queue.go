package netstack

import (
	"runtime"
	"sync"

	"github.com/meshswarm/meshswarm/netstack/packet"
)

// A stackQueue gathers the stack's small packets for other nodes, so that those of many connections cost one system
// call. They wait only for the goroutines that can run now. Safe for concurrent use.
type stackQueue struct {
	send func([]pkt) // takes the packets

	// sending is held while packets are sent, which keeps them in order. It guards spare.
	sending sync.Mutex
	spare   []pkt

	mu   sync.Mutex
	pkts []pkt
}

// add takes a small packet. For any other it sends those that wait, and returns false.
func (q *stackQueue) add(p *pkt) bool {
	if p.fragment || len(p.IP) > packet.SmallSize {
		q.flush()
		return false
	}

	q.mu.Lock()
	q.pkts = append(q.pkts, p.take())
	count := len(q.pkts)
	q.mu.Unlock()

	switch {
	case count == 1:
		go func() {
			runtime.Gosched()
			q.flush()
		}()
	case count >= sendQueueSize:
		q.flush()
	}
	return true
}

// flush returns when all packets that were added before have been sent.
func (q *stackQueue) flush() {
	q.sending.Lock()
	defer q.sending.Unlock()

	q.mu.Lock()
	pkts := q.pkts
	q.pkts = q.spare[:0]
	q.mu.Unlock()

	if len(pkts) > 0 {
		q.send(pkts)
	}
	q.spare = pkts
}
