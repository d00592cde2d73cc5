package listen

import (
	"container/list"
	"context"
	"crypto/tls"
	"errors"
	"net"
	"net/http"
	"os/user"
	"strconv"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/meshswarm/meshswarm/internal/wakeup"
)

// flushTime is how long a connection stays busy after its handler, unless the server has sent the response before.
const flushTime = time.Second

// connLimit is a listener that limits the number of open connections. At the limit, a new connection replaces an idle
// one (without a request), so that clients that send nothing, or send it slowly, cannot keep others out. It replaces
// the one that has been idle the longest, of the client address that has most idle connections. If all connections are
// busy, the new one waits.
//
// An address that holds more than half of the connections, busy or not, loses its idle ones first. It never replaces a
// connection of another address: its new one is refused instead.
type connLimit struct {
	net.Listener
	limit int
	freed chan struct{} // capacity 1: a connection may have been closed
	done  chan struct{}
	once  sync.Once

	mu         sync.Mutex
	count      int
	perAddress map[string]int // open connections
	idle       *list.List     // of *Conn, the longest idle first
}

func newConnLimit(ln net.Listener, limit int) *connLimit {
	return &connLimit{
		Listener:   ln,
		limit:      limit,
		freed:      make(chan struct{}, 1),
		done:       make(chan struct{}),
		perAddress: map[string]int{},
		idle:       list.New(),
	}
}

// serve runs srv behind the limit, over TLS unless secure is nil. It returns srv.Serve's error.
func (l *connLimit) serve(srv *http.Server, secure *tls.Config) error {
	next := srv.Handler
	srv.Handler = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if conn := ConnOf(r); conn != nil {
			conn.setBusy()
			defer conn.setIdleSoon()
		}
		next.ServeHTTP(w, r)
	})
	srv.ConnContext = func(ctx context.Context, c net.Conn) context.Context {
		return context.WithValue(ctx, limitedConnKey{}, underlyingConn(c))
	}
	srv.ConnState = func(c net.Conn, state http.ConnState) {
		switch conn, ok := underlyingConn(c).(*Conn); {
		case ok && state == http.StateHijacked:
			conn.setHijacked()
		case ok && state == http.StateIdle:
			conn.setIdle()
		}
	}
	if secure != nil {
		return srv.Serve(tls.NewListener(l, secure))
	}
	return srv.Serve(l)
}

// underlyingConn returns the connection below TLS.
func underlyingConn(c net.Conn) net.Conn {
	if t, ok := c.(*tls.Conn); ok {
		return t.NetConn()
	}
	return c
}

type limitedConnKey struct{}

// ConnOf returns the connection of a request; nil if no server of this package has accepted it.
func ConnOf(r *http.Request) *Conn {
	conn, _ := r.Context().Value(limitedConnKey{}).(*Conn)
	return conn
}

// errRefused means that a new connection's address already has more than its share.
var errRefused = errors.New("too many connections from this address")

// Accept implements net.Listener.
func (l *connLimit) Accept() (net.Conn, error) {
	for {
		c, err := l.Listener.Accept()
		if err != nil {
			return nil, err
		}
		conn, err := l.admit(c)
		if err == nil {
			return conn, nil
		}
		_ = c.Close()
		if !errors.Is(err, errRefused) {
			return nil, err
		}
	}
}

// admit makes room for c, or waits for it. It fails with errRefused or net.ErrClosed.
func (l *connLimit) admit(c net.Conn) (*Conn, error) {
	for {
		conn, oldest, err := l.tryAdmit(c)
		if conn != nil || err != nil {
			return conn, err
		}
		if oldest != nil {
			_ = oldest.Close()
			continue
		}
		select {
		case <-l.freed:
		case <-l.done:
			return nil, net.ErrClosed
		}
	}
}

// tryAdmit accepts c, refuses it, or returns the idle connection to close first. It returns nothing if all are busy.
func (l *connLimit) tryAdmit(c net.Conn) (conn, oldest *Conn, err error) {
	from, _, _ := net.SplitHostPort(c.RemoteAddr().String()) // a unix socket's has none
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.count < l.limit {
		l.count++
		l.perAddress[from]++
		conn = &Conn{Conn: c, connLimit: l, from: from}
		conn.idleEntry = l.idle.PushBack(conn)
		return conn, nil, nil
	}
	oldest = l.longestIdle()
	replacesAnother := oldest != nil && oldest.from != from
	if replacesAnother && l.holdsMajority(from) {
		return nil, nil, errRefused
	}
	return nil, oldest, nil
}

// holdsMajority reports whether an address has more than half of the allowed connections. The caller holds mu.
func (l *connLimit) holdsMajority(from string) bool {
	return l.perAddress[from] > l.limit/2
}

// longestIdle returns the connection to close for a new one; nil if all are busy. The caller holds mu.
func (l *connLimit) longestIdle() (first *Conn) {
	count := map[string]int{}
	for e := l.idle.Front(); e != nil; e = e.Next() {
		count[e.Value.(*Conn).from]++
	}
	for e := l.idle.Front(); e != nil; e = e.Next() {
		conn := e.Value.(*Conn)
		if l.holdsMajority(conn.from) {
			return conn
		}
		if first == nil || count[conn.from] > count[first.from] {
			first = conn
		}
	}
	return first
}

// release frees the place of a closed connection. The caller holds mu.
func (l *connLimit) release(from string) {
	l.count--
	l.perAddress[from]--
	if l.perAddress[from] == 0 {
		delete(l.perAddress, from)
	}
}

// open returns the number of connections.
func (l *connLimit) open() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.count
}

// Close implements net.Listener.
func (l *connLimit) Close() error {
	l.once.Do(func() { close(l.done) })
	return l.Listener.Close()
}

func (l *connLimit) signalFreed() {
	wakeup.Send(l.freed)
}

// Conn is an accepted connection.
type Conn struct {
	net.Conn
	connLimit *connLimit
	from      string // the address, without the port

	// The fields below are guarded by connLimit.mu.
	idleEntry *list.Element // in the list of idle connections; nil while busy or closed
	requests  int           // how many have begun
	hijacked  bool          // not an HTTP connection any more
	closed    bool
}

func (c *Conn) setBusy() {
	c.connLimit.mu.Lock()
	defer c.connLimit.mu.Unlock()
	c.requests++
	c.removeIdleLocked()
}

// setIdleSoon marks the connection as idle after flushTime, unless another request has begun. It runs when a handler
// returns: the server still has to send the response, which closing the connection would cut off. The fixed delay keeps
// a slow client from holding the connection busy.
func (c *Conn) setIdleSoon() {
	c.connLimit.mu.Lock()
	defer c.connLimit.mu.Unlock()
	request := c.requests
	time.AfterFunc(flushTime, func() {
		c.connLimit.mu.Lock()
		defer c.connLimit.mu.Unlock()
		if c.requests == request {
			c.setIdleLocked()
		}
	})
}

func (c *Conn) removeIdleLocked() {
	if c.idleEntry != nil {
		c.connLimit.idle.Remove(c.idleEntry)
		c.idleEntry = nil
	}
}

func (c *Conn) setIdle() {
	c.connLimit.mu.Lock()
	defer c.connLimit.mu.Unlock()
	c.setIdleLocked()
}

func (c *Conn) setIdleLocked() {
	if !c.closed && !c.hijacked && c.idleEntry == nil {
		c.idleEntry = c.connLimit.idle.PushBack(c)
	}
	c.connLimit.signalFreed()
}

func (c *Conn) setHijacked() {
	c.connLimit.mu.Lock()
	defer c.connLimit.mu.Unlock()
	c.hijacked = true
	c.removeIdleLocked()
}

// Close implements net.Conn.
func (c *Conn) Close() error {
	c.connLimit.mu.Lock()
	if !c.closed {
		c.closed = true
		c.removeIdleLocked()
		c.connLimit.release(c.from)
	}
	c.connLimit.mu.Unlock()
	c.connLimit.signalFreed()
	return c.Conn.Close()
}

// CloseWrite is for hijacked streams, which end in one direction at a time.
func (c *Conn) CloseWrite() error {
	if half, ok := c.Conn.(interface{ CloseWrite() error }); ok {
		return half.CloseWrite()
	}
	return errors.ErrUnsupported
}

// Account returns the account at the other end of a unix socket, "" if the kernel does not say.
func (c *Conn) Account() (name string) {
	socket, ok := c.Conn.(*net.UnixConn)
	if !ok {
		return ""
	}
	raw, err := socket.SyscallConn()
	if err != nil {
		return ""
	}
	_ = raw.Control(func(fd uintptr) {
		if peer, err := unix.GetsockoptUcred(int(fd), unix.SOL_SOCKET, unix.SO_PEERCRED); err == nil {
			name = strconv.FormatUint(uint64(peer.Uid), 10)
		}
	})
	if account, err := user.LookupId(name); err == nil {
		return account.Username
	}
	return name
}

// IsClosed reports whether the connection is closed.
func (c *Conn) IsClosed() bool {
	c.connLimit.mu.Lock()
	defer c.connLimit.mu.Unlock()
	return c.closed
}
