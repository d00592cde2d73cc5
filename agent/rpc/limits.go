package rpc

import (
	"container/list"
	"errors"
	"maps"
	"net"
	"net/netip"
	"slices"
	"sync"
)

// Limits limit the connections to the control port. Zero fields mean the defaults.
type Limits struct {
	Conns     int // open connections; 16384: each node has two with every manager, or more for a moment
	Anonymous int // connections without a certificate, or whose certificate has not arrived yet; 512
	PerSource int // of those, per source address (IPv6: per /64); 64
	PerNode   int // connections of one node; 32
}

func (l Limits) withDefaults() Limits {
	for _, f := range []struct {
		field *int
		value int
	}{{&l.Conns, 16384}, {&l.Anonymous, 512}, {&l.PerSource, 64}, {&l.PerNode, 32}} {
		if *f.field == 0 {
			*f.field = f.value
		}
	}
	return l
}

// connTracker counts the connections, in total, by node and by source. When there is no room for a new one, the oldest
// connection without a certificate of the source that has most of them is closed. So idle connections keep no node out.
type connTracker struct {
	limits   Limits
	handlers sync.WaitGroup // running handlers; Add under mu while not closed

	mu        sync.Mutex
	closed    bool
	conns     map[*conn]struct{}
	count     uint64 // of connections ever
	anonymous int
	sources   map[string]*list.List     // anonymous connections by source, oldest first
	nodes     map[string]map[*conn]bool // connections by node ID
}

func newConnTracker(l Limits) *connTracker {
	return &connTracker{
		limits: l.withDefaults(), conns: map[*conn]struct{}{}, sources: map[string]*list.List{},
		nodes: map[string]map[*conn]bool{},
	}
}

// conn is a raw connection of the control port. Closing it ends everything that runs on it.
type conn struct {
	net.Conn
	stream  net.Conn // if set, TLS reads and writes Conn through it
	tracker *connTracker
	source  string
	number  uint64

	// Guarded by connTracker.mu.
	element   *list.Element // among those of its source, while anonymous
	node      string        // "" while anonymous
	closed    bool
	callbacks []func() // of onClose
}

// admit adds a connection. It returns nil if there is no room, and the reason. If another connection has to make room,
// it returns that one for the caller to close, and the reason.
func (t *connTracker) admit(raw net.Conn) (c, evicted *conn, reason string) {
	source := sourceOf(raw.RemoteAddr().String())
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.closed {
		return nil, nil, "closed"
	}
	own := t.sources[source]
	switch {
	case own != nil && own.Len() >= t.limits.PerSource:
		evicted, reason = own.Front().Value.(*conn), "source"
	case t.anonymous >= t.limits.Anonymous:
		evicted, reason = t.oldestLocked(), "anonymous"
	case len(t.conns) >= t.limits.Conns:
		evicted, reason = t.oldestLocked(), "connections"
		if evicted == nil {
			return nil, nil, reason
		}
	}
	if own == nil {
		own = list.New()
		t.sources[source] = own
	}
	t.count++
	c = &conn{Conn: raw, tracker: t, source: source, number: t.count}
	c.element = own.PushBack(c)
	t.conns[c] = struct{}{}
	t.anonymous++
	return c, evicted, reason
}

// oldestLocked returns the oldest anonymous connection of the source that has most of them; nil if there is none.
func (t *connTracker) oldestLocked() *conn {
	var most int
	var oldest *conn
	for _, l := range t.sources {
		c := l.Front().Value.(*conn)
		winsTie := l.Len() == most && c.number < oldest.number
		if l.Len() > most || winsTie {
			most, oldest = l.Len(), c
		}
	}
	return oldest
}

var errNodeConns = errors.New("the node has too many connections open")

// identify records that an anonymous connection is a node's.
func (t *connTracker) identify(c *conn, node string) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	if c.closed {
		return net.ErrClosed
	}
	if len(t.nodes[node]) >= t.limits.PerNode {
		return errNodeConns
	}
	t.dropAnonymousLocked(c)
	c.node = node
	if t.nodes[node] == nil {
		t.nodes[node] = map[*conn]bool{}
	}
	t.nodes[node][c] = true
	return nil
}

func (t *connTracker) dropAnonymousLocked(c *conn) {
	t.anonymous--
	own := t.sources[c.source]
	own.Remove(c.element)
	if own.Len() == 0 {
		delete(t.sources, c.source)
	}
	c.element = nil
}

// onClose registers fn to be called when c is closed, or at once if it is closed already.
func (c *conn) onClose(fn func()) {
	c.tracker.mu.Lock()
	closed := c.closed
	if !closed {
		c.callbacks = append(c.callbacks, fn)
	}
	c.tracker.mu.Unlock()
	if closed {
		fn()
	}
}

// Close implements net.Conn.
func (c *conn) Close() error {
	for _, fn := range c.tracker.forget(c) {
		fn()
	}
	return c.Conn.Close()
}

func (t *connTracker) forget(c *conn) []func() {
	t.mu.Lock()
	defer t.mu.Unlock()
	if c.closed {
		return nil
	}
	c.closed = true
	delete(t.conns, c)
	if c.node == "" {
		t.dropAnonymousLocked(c)
		return c.callbacks
	}
	delete(t.nodes[c.node], c)
	if len(t.nodes[c.node]) == 0 {
		delete(t.nodes, c.node)
	}
	return c.callbacks
}

// of returns the connections of a node, or all of them for "*".
func (t *connTracker) of(node string) []*conn {
	t.mu.Lock()
	defer t.mu.Unlock()
	if node == "*" {
		return slices.Collect(maps.Keys(t.conns))
	}
	return slices.Collect(maps.Keys(t.nodes[node]))
}

// close closes all connections, and no more are admitted.
func (t *connTracker) close() {
	t.mu.Lock()
	t.closed = true
	t.mu.Unlock()
	for _, c := range t.of("*") {
		_ = c.Close()
	}
}

// open admits connections again, for a Server that runs again.
func (t *connTracker) open() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.closed = false
}

// beginHandler counts a running handler, which calls handlers.Done at its end. It returns false after close.
func (t *connTracker) beginHandler() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if !t.closed {
		t.handlers.Add(1)
	}
	return !t.closed
}

func (t *connTracker) size() int {
	t.mu.Lock()
	defer t.mu.Unlock()
	return len(t.conns)
}

// sourceOf returns the part of a remote address that one party controls: an IPv4 address, or an IPv6 /64 network.
func sourceOf(addr string) string {
	host, _, err := net.SplitHostPort(addr)
	if err != nil {
		return addr
	}
	ip, err := netip.ParseAddr(host)
	if err != nil {
		return host
	}
	ip = ip.Unmap().WithZone("")
	if ip.Is6() {
		if p, err := ip.Prefix(64); err == nil {
			return p.String()
		}
	}
	return ip.String()
}
