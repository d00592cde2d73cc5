package site

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"maps"
	"net"
	"net/http"
	"net/netip"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/meshswarm/meshswarm/internal/budget"
	"github.com/meshswarm/meshswarm/internal/tcpconn"
)

// Values of conn.state.
const (
	busy  = iota // it has a request, or is a stream
	fresh        // it has had no request yet
	idle
)

const (
	// evictionSample is how many connections are looked at for one that a new one can replace.
	evictionSample = 64
	// firstRequestTime is how long a new connection has for its first request before it counts as idle.
	firstRequestTime = 3 * time.Second
)

// lingerTime is how long a closed connection waits for the client's end of it.
const lingerTime = 30 * time.Second

// clients has the connections of all clients.
type clients struct {
	budget *budget.Account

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
	// isHTTP2 is set from the first request in that protocol.
	isHTTP2 atomic.Bool
	// first, if set, sees the first bytes that are read.
	first   func([]byte)
	opened  time.Time
	inStack bool
	// fromTask is set if a task has connected to the gateway of its network, on this node or on one that passes it on.
	fromTask bool
	// claim is what the connection holds of the budget, besides its uploads, until clients removes it. It counts for
	// the service of site, where its latest request went. clients.mu guards claim.
	claim   budget.Claim
	site    atomic.Pointer[site]
	uploads uploads
}

// admit registers a connection, or closes it and returns nil. If the budget is full, a new connection replaces a
// connection without a request, so that clients that send nothing cannot keep others out.
func (s *Server) admit(nc net.Conn) *conn { return s.admitAt(nc, onHost) }

// Where a connection ends: the stack has the streams that other nodes pass on.
const inStack, onHost = true, false

// admitAt is admit for a connection that may be in the node's stack.
func (s *Server) admitAt(nc net.Conn, isInStack bool) *conn {
	from, _ := netip.ParseAddrPort(nc.RemoteAddr().String())
	c := &conn{Conn: nc, all: &s.clients, addr: from.Addr().Unmap().WithZone(""), opened: time.Now()}
	c.from = []string{c.addr.String()}
	c.fromTask = isFromTask(nc)
	c.state.Store(fresh)
	c.claim, c.inStack = s.claimOf("", c.addr, connCost), isInStack
	if isInStack {
		c.claim.Bytes += budget.StackConn
	} else {
		c.claim.Files = 1
	}
	if !s.take(c.claim) {
		_ = nc.Close()
		return nil
	}
	if !s.clients.add(c) {
		s.cfg.Budget.Release(c.claim)
		_ = nc.Close()
		return nil
	}
	return c
}

func (cs *clients) add(c *conn) bool {
	prefix := budget.ClientOf(c.addr)
	cs.mu.Lock()
	defer cs.mu.Unlock()
	if cs.ended {
		return false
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
	return true
}

// serve makes the connection count for the service of a site, which may be nil. Otherwise the visitors of one site
// could use up the share of all new connections.
func (c *conn) serve(s *site) {
	if s == nil || c.site.Load() == s {
		return
	}
	c.site.Store(s)
	c.changeClaim(func(claim *budget.Claim) { claim.Service = s.service })
}

// changeClaim does nothing once the claim has been released.
func (c *conn) changeClaim(change func(*budget.Claim)) {
	c.all.mu.Lock()
	defer c.all.mu.Unlock()
	if _, open := c.all.conns[c]; open {
		before := c.claim
		change(&c.claim)
		c.all.budget.Replace(before, c.claim)
	}
}

// evictFor makes room for a claim: it closes a connection without a request, and reports whether it found one. From a
// sample, it chooses the connection whose client has the most connections.
func (cs *clients) evictFor(claim budget.Claim, lack budget.Cause) bool {
	cs.mu.Lock()
	own := 1 // the connection that it is about to open
	if known := cs.by[budget.ClientOf(claim.Client)]; known != nil {
		own += known.conns
	}
	var found *conn
	seen := 0
	for c := range cs.conns {
		if c.yieldsLocked(claim, lack, own) && (found == nil || c.client.conns > found.client.conns) {
			found = c
		}
		seen++
		if seen == evictionSample {
			break
		}
	}
	if found != nil {
		cs.removeLocked(found)
	}
	cs.mu.Unlock()
	if found != nil {
		_ = found.Conn.Close()
	}
	return found != nil
}

// yieldsLocked reports whether a connection may be closed for the claim of a client that has own connections. Any
// without a request may if its client has more. An idle one also may unless the claim's client has its share already,
// or the two are of different services.
func (c *conn) yieldsLocked(claim budget.Claim, lack budget.Cause, own int) bool {
	state := c.state.Load()
	if state == busy {
		return false
	}
	if c.client.conns > own {
		return true
	}
	isIdle := state == idle || time.Since(c.opened) > firstRequestTime
	otherService := claim.Service != "" && c.claim.Service != "" && claim.Service != c.claim.Service
	return isIdle && lack != budget.ClientShare && !otherService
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
	cs.budget.Release(c.claim)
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

// end closes all connections, and admits no more. Those with a request are reset, so that no cut response looks whole.
func (cs *clients) end() {
	cs.mu.Lock()
	cs.ended = true
	cs.mu.Unlock()
	for _, c := range cs.list() {
		if c.state.Load() == busy {
			tcpconn.Abort(c)
		}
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

// isFromTask reports whether a task has opened a connection. Its address does not tell, because a node knows only some
// networks, and a LAN may use the same addresses.
func isFromTask(nc net.Conn) bool {
	c, ok := nc.(interface{ FromTask() bool })
	return ok && c.FromTask()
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

// Write implements net.Conn. With HTTP/2 it first lets the connection's other requests run. Their frames then share the
// next write, instead of each having one of its own.
func (c *conn) Write(p []byte) (int, error) {
	if c.isHTTP2.Load() {
		runtime.Gosched()
	}
	return c.Conn.Write(p)
}

// NetConn is for tcpconn.Innermost.
func (c *conn) NetConn() net.Conn { return c.Conn }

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
