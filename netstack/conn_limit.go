package netstack

import (
	"net/netip"
	"sync"
)

// connLimit limits the concurrent connections, or flows, of one kind, in total and for each client. No client gets more
// than three times what is then left for the others, so a few greedy clients cannot use up everything. Safe for
// concurrent use.
type connLimit struct {
	perClient, total int

	mu      sync.Mutex
	clients map[netip.Addr]int
	used    int
}

func newConnLimit(perClient, total int) *connLimit {
	return &connLimit{perClient: perClient, total: total, clients: make(map[netip.Addr]int)}
}

// Acquire reports whether the client may have one more. If so, Release must follow.
func (l *connLimit) Acquire(client netip.Addr) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.clients[client] >= min(l.perClient, 3*(l.total-l.used)) {
		return false
	}
	l.used++
	l.clients[client]++
	return true
}

func (l *connLimit) Release(client netip.Addr) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.used--
	l.clients[client]--
	if l.clients[client] <= 0 {
		delete(l.clients, client)
	}
}
