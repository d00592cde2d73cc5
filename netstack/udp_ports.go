package netstack

import (
	"maps"
	"slices"
	"sync"
	"time"
)

// answerTime is how long after a flow's last datagram an answer is still expected. It is twice a resolver's timeout. A
// longer time would limit new flows to one destination, because each needs a port.
const answerTime = 10 * time.Second

// heldPorts has the source ports of UDP flows that ended while answers could still come. Another client's flow would
// get those answers if it took such a port. The zero value is ready. Safe for concurrent use.
type heldPorts[K comparable] struct {
	mu    sync.Mutex
	until map[K]time.Time
}

// hold keeps the port of a flow that is about to be closed.
func (h *heldPorts[K]) hold(port K, timer *udpTimer) {
	if until := time.Unix(0, timer.last.Load()).Add(answerTime); time.Now().Before(until) {
		h.holdUntil(port, until)
	}
}

// holdAll keeps the ports that another process has held.
func (h *heldPorts[K]) holdAll(ports []K) {
	for _, port := range ports {
		h.holdUntil(port, time.Now().Add(answerTime))
	}
}

func (h *heldPorts[K]) holdUntil(port K, until time.Time) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.until == nil {
		h.until = map[K]time.Time{}
	}
	h.until[port] = until
}

func (h *heldPorts[K]) list() []K {
	h.mu.Lock()
	defer h.mu.Unlock()
	return slices.Collect(maps.Keys(h.until))
}

func (h *heldPorts[K]) has(port K) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return time.Now().Before(h.until[port])
}

// expire forgets the ports that are free again.
func (h *heldPorts[K]) expire(now time.Time) {
	h.mu.Lock()
	defer h.mu.Unlock()
	maps.DeleteFunc(h.until, func(_ K, until time.Time) bool { return now.After(until) })
}
