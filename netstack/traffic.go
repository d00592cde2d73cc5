package netstack

import (
	"sync"
	"sync/atomic"
	"time"
)

// maxPairs bounds a pairTable. The traffic of further pairs is only counted for its tasks.
const maxPairs = 4096

// Counts are totals that only grow, as long as their task or their services exist.
type Counts struct {
	// Sent and Received are bytes.
	Sent, Received uint64
	// Connections are the attempts to open one with TCP, Refusals those of them that a reset has answered.
	Connections, Refusals uint64
	// Retransmissions are packets or super-packets with TCP data, a SYN or a FIN that was sent before.
	Retransmissions uint64
	// Handshakes is how many were timed, and RTT the sum of their times.
	Handshakes uint64
	RTT        time.Duration
}

// Pair names clients and their servers by their entries in Tables.Services. From is empty for the clients of published
// ports.
type Pair struct{ From, To string }

// Traffic is what this node has counted.
type Traffic struct {
	// Tasks has the attached tasks by ID. Their bytes are those of IP packets. Connections and Refusals are those to
	// the task, Handshakes those of its own connections.
	Tasks map[string]Counts
	// Pairs has this node's share of each pair; the shares of all nodes add up to the whole. Their bytes are TCP and
	// UDP data, which the clients have sent and received.
	Pairs map[Pair]Counts
}

// Traffic returns the counts, and forgets the pairs of services that have left the tables.
func (n *Netstack) Traffic() Traffic {
	t := n.fabric.traffic()
	n.proxy.pairs.addTo(t.Pairs, n.tabs.Load)
	return t
}

func (f *fabric) traffic() Traffic {
	t := Traffic{Tasks: map[string]Counts{}, Pairs: map[Pair]Counts{}}
	f.pairs.addTo(t.Pairs, f.tables)
	f.mu.Lock()
	defer f.mu.Unlock()
	for l := range f.attached {
		t.Tasks[l.cfg.TaskID] = l.meter.task.plus(t.Tasks[l.cfg.TaskID])
	}
	return t
}

// counters are Counts that several goroutines add to.
type counters struct {
	sent, received, connections, refusals, retransmissions, handshakes atomic.Uint64
	rtt                                                                atomic.Int64
}

func (c *counters) plus(o Counts) Counts {
	o.Sent += c.sent.Load()
	o.Received += c.received.Load()
	o.Connections += c.connections.Load()
	o.Refusals += c.refusals.Load()
	o.Retransmissions += c.retransmissions.Load()
	o.Handshakes += c.handshakes.Load()
	o.RTT += time.Duration(c.rtt.Load())
	return o
}

// The methods that add do nothing if c is nil: that is traffic of no pair.

func (c *counters) addData(n int, fromClient bool) {
	switch {
	case c == nil:
	case fromClient:
		c.sent.Add(uint64(n))
	default:
		c.received.Add(uint64(n))
	}
}

func (c *counters) addConnection() {
	if c != nil {
		c.connections.Add(1)
	}
}

func (c *counters) addRefusal() {
	if c != nil {
		c.refusals.Add(1)
	}
}

func (c *counters) addRetransmission() {
	if c != nil {
		c.retransmissions.Add(1)
	}
}

func (c *counters) addHandshake(took time.Duration) {
	if c != nil {
		c.rtt.Add(int64(took))
		c.handshakes.Add(1)
	}
}

// pairTable has the counters of pairs. The zero value is ready. Safe for concurrent use.
type pairTable struct {
	mu    sync.RWMutex
	pairs map[Pair]*counters
}

// get returns the counters of a pair, or nil if p.To is empty or the table is full. The counters stay in the table as
// long as both services are in the current Tables.
func (t *pairTable) get(p Pair) *counters {
	if p.To == "" {
		return nil
	}
	t.mu.RLock()
	c := t.pairs[p]
	t.mu.RUnlock()
	if c != nil {
		return c
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.pairs == nil {
		t.pairs = map[Pair]*counters{}
	}
	if t.pairs[p] == nil && len(t.pairs) < maxPairs {
		t.pairs[p] = &counters{}
	}
	return t.pairs[p]
}

// addTo adds the counts of all pairs to sums. It removes the pairs with a service that has left the tables instead.
func (t *pairTable) addTo(sums map[Pair]Counts, tables func() *tables) {
	tabs := tables()
	exists := map[string]bool{"": true}
	for _, service := range tabs.Services {
		exists[service] = true
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	current := tabs == tables() // otherwise a pair may be of a service that is newer than exists
	for p, c := range t.pairs {
		if current && !(exists[p.From] && exists[p.To]) {
			delete(t.pairs, p)
		} else {
			sums[p] = c.plus(sums[p])
		}
	}
}
