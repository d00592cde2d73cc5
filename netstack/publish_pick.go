package netstack

import (
	"cmp"
	"math/rand/v2"
	"net"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// avoidFor is how long a backend or a node that has failed is only used if there is no other: longer than the leader
// needs to notice that a node is down (dispatch.DefaultTimeout), so that few clients wait for a dead one.
const avoidFor = 5 * time.Second

// portTable has the backends of a published port. It is immutable. A backend on this node has no Node.
type portTable struct {
	service string
	// serviceID is Port.ServiceID, or else from Tables.Services.
	serviceID string
	// servicePorts is how many ports the service has.
	servicePorts int
	host         bool
	waits        bool         // Port.Waits
	at           []netip.Addr // Port.At
	all          []PortBackend
	serving      []PortBackend  // those that get new clients
	since        time.Time      // when they last changed
	traffic      *counters      // of its clients and its service; it may be nil
	serve        func(net.Conn) // Port.Serve
}

// inherit keeps the old table's since if the serving backends are unchanged, and returns t.
func (t *portTable) inherit(old *portTable) *portTable {
	if slices.Equal(t.serving, old.serving) {
		t.since = old.since
	}
	return t
}

// keepsOpen reports whether a port that is open is still needed. A UDP port stays open while a backend drains, because
// its flows need the socket.
func (t *portTable) keepsOpen(protocol string) bool {
	switch {
	case t.serve != nil, t.waits:
		return true
	case protocol == "tcp":
		return len(t.serving) > 0
	}
	return len(t.all) > 0
}

func newPortTable(port *Port, self netip.Addr) *portTable {
	t := &portTable{service: port.Service, host: port.Host, at: port.At, since: time.Now()}
	t.serviceID, t.waits, t.serve = port.ServiceID, port.Waits, port.Serve
	for _, b := range port.Backends {
		b.Target = cmp.Or(b.Target, port.Target)
		if b.Node == self {
			b.Node = netip.Addr{}
		}
		if port.Host && b.Node.IsValid() {
			continue
		}
		t.all = append(t.all, b)
		if !b.Draining {
			t.serving = append(t.serving, b)
		}
	}
	return t
}

// picker orders the backends for each new client: round robin from a random start, with those that have failed lately
// at the end.
type picker struct {
	next atomic.Uint32
}

func (p *picker) init() { p.next.Store(rand.Uint32()) }

func (p *picker) order(serving []PortBackend, avoid *avoidList) []PortBackend {
	n := len(serving)
	if n == 0 {
		return nil
	}
	start := int(p.next.Add(1)) % n
	order := make([]PortBackend, 0, n)
	var last []PortBackend
	for i := range n {
		b := serving[(start+i)%n]
		if avoid.has(b) {
			last = append(last, b)
			continue
		}
		order = append(order, b)
	}
	return append(order, last...)
}

// avoidList has the addresses of backends and nodes that have failed lately. Safe for concurrent use.
type avoidList struct {
	reachable func(node netip.Addr) bool // Config.Reachable
	size      atomic.Int32               // so that no lock is needed if it is empty

	mu    sync.Mutex
	until map[netip.Addr]time.Time
}

func (l *avoidList) add(a netip.Addr) {
	l.mu.Lock()
	defer l.mu.Unlock()
	now := time.Now()
	for k, t := range l.until {
		if now.After(t) {
			delete(l.until, k)
		}
	}
	if l.until == nil {
		l.until = make(map[netip.Addr]time.Time)
	}
	l.until[a] = now.Add(avoidFor)
	l.size.Store(int32(len(l.until)))
}

func (l *avoidList) has(b PortBackend) bool {
	if l.reachable != nil && b.Node.IsValid() && !l.reachable(b.Node) {
		return true
	}
	if l.size.Load() == 0 {
		return false
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	now := time.Now()
	if now.Before(l.until[b.Addr]) {
		return true
	}
	return b.Node.IsValid() && now.Before(l.until[b.Node])
}
