package web

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"maps"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/meshswarm/meshswarm/internal/lib/budget"
)

// Values of conn.state.
const (
	busy  = iota // it has a request, or is a stream
	fresh        // it has had no request yet
	idle
)

// evictionSample is how many connections are looked at for one that a new one can replace.
const evictionSample = 64

// lingerTime is how long a closed connection waits for the client's end of it.
const lingerTime = 30 * time.Second

// clients has the connections of all clients.
type clients struct {
	budget *budget.Budget

	mu    sync.Mutex
	conns map[*conn]struct{}
	by    map[netip.Prefix]*client
	ended bool
}

// client is one party that connects to the node: an IPv4 address, or an IPv6 /64, since one party easily has a whole
// /64.
type client struct {
	prefix netip.Prefix
	conns  int // guarded by clients.mu
	// active is when its last request has ended, in nanoseconds since 1970.
	active atomic.Int64
}

// conn is the connection of a client, below TLS.
type conn struct {
	net.Conn
	all    *clients
	client *client
	addr   netip.Addr
	// from is addr as the value of a header, such as X-Forwarded-For. All requests of the connection share the slice.
	from  []string
	state atomic.Int32
	// closed is set by Close. reading is held during each read, also those that follow Close.
	closed  atomic.Bool
	reading sync.Mutex
	// first, if set, sees the first bytes that are read.
	first func([]byte)
	// cost is the bytes of the memory budget that the connection holds, besides its uploads, until clients removes it.
	cost    int64
	uploads uploads
}

// admit registers a connection, or closes it and returns nil. At the node's limit, a new connection replaces a
// connection without a request, so that clients that send nothing cannot keep others out.
func (s *Server) admit(nc net.Conn) *conn { return s.admitAt(nc, connCost) }

// admitAt is admit for a connection that takes cost bytes of the budget.
func (s *Server) admitAt(nc net.Conn, cost int64) *conn {
	from, _ := netip.ParseAddrPort(nc.RemoteAddr().String())
	c := &conn{Conn: nc, all: &s.clients, addr: from.Addr().Unmap().WithZone(""), cost: cost}
	c.from = []string{c.addr.String()}
	c.state.Store(fresh)
	if !s.take(c.addr, cost) {
		_ = nc.Close()
		return nil
	}
	trusted := s.routes.Load().trusts(c.addr)
	replaced, ok := s.clients.add(c, s.limits.all, s.clientLimit(trusted))
	if replaced != nil {
		_ = replaced.Conn.Close()
	}
	if !ok {
		s.cfg.Budget.Release(c.addr, cost)
		_ = nc.Close()
		return nil
	}
	return c
}

// clientLimit returns how many connections a client may have. A trusted proxy stands for many.
func (s *Server) clientLimit(trusted bool) int {
	if trusted {
		return s.limits.all
	}
	return s.limits.perClient
}

func (cs *clients) add(c *conn, all, perClient int) (replaced *conn, ok bool) {
	prefix := budget.ClientOf(c.addr)
	cs.mu.Lock()
	defer cs.mu.Unlock()
	if cs.ended {
		return nil, false
	}
	if known := cs.by[prefix]; known != nil && known.conns >= perClient {
		return nil, false
	}
	if len(cs.conns) >= all {
		replaced = cs.idleLocked()
		if replaced == nil {
			return nil, false
		}
		cs.removeLocked(replaced)
	}
	if cs.conns == nil {
		cs.conns, cs.by = map[*conn]struct{}{}, map[netip.Prefix]*client{}
	}
	if cs.by[prefix] == nil {
		cs.by[prefix] = &client{prefix: prefix}
	}
	cs.conns[c] = struct{}{}
	c.client = cs.by[prefix]
	c.client.conns++
	return replaced, true
}

// idleLocked returns a connection without a request, or nil. From a sample, it chooses the connection whose client has
// the most connections.
func (cs *clients) idleLocked() (found *conn) {
	seen := 0
	for c := range cs.conns {
		if c.state.Load() != busy && (found == nil || c.client.conns > found.client.conns) {
			found = c
		}
		seen++
		if seen == evictionSample {
			break
		}
	}
	return found
}

// evictFor makes room for the client at addr: it closes a connection without a request, of a client that has more
// connections. It reports whether it found one.
func (cs *clients) evictFor(addr netip.Addr) bool {
	cs.mu.Lock()
	own := 1 // the connection that it is about to open
	if known := cs.by[budget.ClientOf(addr)]; known != nil {
		own += known.conns
	}
	c := cs.idleLocked()
	found := c != nil && c.client.conns > own
	if found {
		cs.removeLocked(c)
	}
	cs.mu.Unlock()
	if found {
		_ = c.Conn.Close()
	}
	return found
}

func (cs *clients) remove(c *conn) {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	cs.removeLocked(c)
}

func (cs *clients) removeLocked(c *conn) {
	if _, ok := cs.conns[c]; !ok {
		return
	}
	delete(cs.conns, c)
	cs.budget.Release(c.addr, c.cost)
	c.client.conns--
	if c.client.conns == 0 {
		delete(cs.by, c.client.prefix)
	}
}

func (cs *clients) count() int {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	return len(cs.conns)
}

// closeIdle closes the idle connections of the clients whose last request has ended before a time. A client that is
// active could be sending its next request over any of them, which would fail.
func (cs *clients) closeIdle(before time.Time) {
	for _, c := range cs.list() {
		if c.state.Load() == idle && c.client.active.Load() < before.UnixNano() {
			_ = c.Close()
		}
	}
}

// end closes all connections, and admits no more.
func (cs *clients) end() {
	cs.mu.Lock()
	cs.ended = true
	cs.mu.Unlock()
	for _, c := range cs.list() {
		c.drop()
	}
}

func (cs *clients) list() []*conn {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	return slices.Collect(maps.Keys(cs.conns))
}

// leaving reports whether the client should reconnect, because the agent that passes its stream on is replaced.
func (c *conn) leaving() bool {
	passed, ok := c.Conn.(interface{ Leaving() bool })
	return ok && passed.Leaving()
}

// Read implements net.Conn.
func (c *conn) Read(p []byte) (n int, err error) {
	c.reading.Lock()
	defer c.reading.Unlock()
	if !c.closed.Load() {
		n, err = c.Conn.Read(p)
	}
	c.noteUploads(n)
	if c.first != nil {
		c.first(p[:n])
		c.first = nil
	}
	if c.closed.Load() {
		return 0, net.ErrClosed
	}
	return n, err
}

// Close implements net.Conn, as a lingering close (RFC 9112, 9.6): it ends the sending side, and discards what arrives
// until the client has closed, too. TCP would answer those bytes with a reset, and drop the responses that are still on
// their way. A client of HTTP/2 sends such bytes whenever it gets data.
func (c *conn) Close() error {
	if c.closed.Swap(true) {
		return nil
	}
	if c.CloseWrite() != nil {
		c.drop()
		return nil
	}
	c.state.Store(idle) // a new connection may replace it
	limit := time.AfterFunc(lingerTime, c.drop)
	go func() {
		defer c.drop()
		defer limit.Stop()
		c.reading.Lock()
		defer c.reading.Unlock()
		_, _ = io.Copy(io.Discard, c.Conn)
	}()
	return nil
}

// drop closes the connection at once.
func (c *conn) drop() {
	c.all.remove(c)
	_ = c.Conn.Close()
}

// CloseWrite is for streams, which end in one direction at a time.
func (c *conn) CloseWrite() error { return closeWrite(c.Conn) }

func closeWrite(nc net.Conn) error {
	if half, ok := nc.(interface{ CloseWrite() error }); ok {
		return half.CloseWrite()
	}
	return errors.ErrUnsupported
}

type connKey struct{}

// below returns the conn underneath a connection that net/http has accepted, which may be wrapped in TLS.
func below(nc net.Conn) *conn {
	for {
		switch c := nc.(type) {
		case *conn:
			return c
		case *tls.Conn:
			nc = c.NetConn()
		default:
			return nil
		}
	}
}

func withConn(ctx context.Context, nc net.Conn) context.Context {
	return context.WithValue(ctx, connKey{}, below(nc))
}

func noteState(nc net.Conn, state http.ConnState) {
	switch c := below(nc); {
	case c == nil:
	case state == http.StateActive:
		c.state.Store(busy)
	case state == http.StateIdle:
		c.state.Store(idle)
	}
}
