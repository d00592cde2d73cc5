package site

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/meshswarm/meshswarm/agent/site/http1"
	"github.com/meshswarm/meshswarm/internal/budget"
)

const (
	// maxIdle limits the idle connections to one task.
	maxIdle = 1024
	// poolAge is how long a connection is used for new requests. It is then replaced, because the agent of the task's
	// node may have been upgraded, and the old agent waits until its connections end.
	poolAge = 30 * time.Second
	// idleFor is how long an idle connection of HTTP/1.1 is kept. A request that cannot be repeated fails if the task
	// closes the connection at that moment, so it takes only one that has been idle for less than certainFor.
	// gunicorn closes after 2 s; Node.js, Apache and uvicorn after 5 s.
	idleFor, certainFor = 4 * time.Second, time.Second
	// goneLinger is how long the connection to a task that is gone may be silent. Its last answer may be on its way.
	goneLinger = time.Second
)

type taskKey struct {
	id   string
	node netip.Addr // zero for this node
	addr netip.AddrPort
}

// task is a port of a task, with the connections to it.
type task struct {
	taskKey
	standing
	cfg *Config

	draining, gone, retired atomic.Bool
	// secure: the last site that has named this port had the option tls.
	secure atomic.Bool

	mu    sync.Mutex
	conns map[*taskConn]struct{}
	// idle are the HTTP/1.1 connections without a request, the most recently used last.
	idle []*keptConn
	// keeps: the task has shown that it keeps connections open. uWSGI closes each one without saying so.
	keeps bool
	// h2 has the connections of HTTP/2 by the size of their windows, once a request needs one.
	h2     map[int]*http.Transport
	h2Made time.Time
	wide   atomic.Int32 // the requests with a wide window
}

// protocol is how a request is sent to a task.
type protocol struct {
	http2, tls bool
	// serverName is for TLS.
	serverName string
}

// keptConn is a connection of HTTP/1.1.
type keptConn struct {
	*http1.Conn
	protocol
	conn            net.Conn // with TLS, if there is any
	below           *taskConn
	made, idleSince time.Time
}

// dialError is the error of a request that has not reached the task at all, and so can be sent again.
type dialError struct{ error }

// Unwrap returns the error of Config.Dial.
func (e dialError) Unwrap() error { return e.error }

// handshakeError is wrapped in a dialError if the task accepted the connection, but the TLS handshake failed.
type handshakeError struct{ error }

// staleError is the error of a request on a reused connection. The task may be healthy, and may merely have closed the
// idle connection.
type staleError struct{ error }

// Unwrap returns the error of the connection.
func (e staleError) Unwrap() error { return e.error }

// roundTrip sends a request once; if fresh is set, on a new connection.
func (t *task) roundTrip(r *http.Request, p protocol, fresh bool, now time.Time) (*http.Response, error) {
	if p.http2 {
		return t.roundTripHTTP2(r, p)
	}
	var c *keptConn
	if !fresh {
		c = t.takeIdle(p, repeatable(r), now)
	}
	if c != nil {
		resp, err := c.RoundTrip(r)
		if err != nil && r.Context().Err() == nil {
			t.mu.Lock()
			defer t.mu.Unlock()
			t.keeps = false
			return nil, staleError{err}
		}
		return resp, err
	}
	conn, below, err := t.dial(r.Context(), p)
	if err != nil {
		return nil, err
	}
	c = &keptConn{protocol: p, conn: conn, below: below, made: now}
	c.Conn = http1.New(abrupt{conn, below}, func() { t.putIdle(c) })
	return c.RoundTrip(r)
}

// abrupt closes a connection without the last message of TLS, which would wait for a task that does not read.
type abrupt struct {
	net.Conn
	below net.Conn
}

// Close implements net.Conn.
func (c abrupt) Close() error { return c.below.Close() }

// NetConn is for tcpconn.Innermost.
func (c abrupt) NetConn() net.Conn { return c.below }

// CloseWrite is for tunnels, which end in one direction at a time.
func (c abrupt) CloseWrite() error { return closeWrite(c.Conn) }

// takeIdle returns the latest idle connection that suits a request, or nil.
func (t *task) takeIdle(p protocol, repeatable bool, now time.Time) *keptConn {
	for {
		t.mu.Lock()
		i := len(t.idle) - 1
		for i >= 0 && t.idle[i].protocol != p {
			i--
		}
		usable := i >= 0 && (repeatable || t.staysOpenLocked(t.idle[i], now))
		if !usable {
			t.mu.Unlock()
			return nil
		}
		c := t.idle[i]
		t.idle = slices.Delete(t.idle, i, i+1)
		t.mu.Unlock()
		if c.quiet() {
			return c
		}
		_ = c.below.Close()
	}
}

// staysOpenLocked reports whether the task is unlikely to close an idle connection just when a request is sent.
func (t *task) staysOpenLocked(c *keptConn, now time.Time) bool {
	return t.keeps && now.Sub(c.idleSince) <= certainFor
}

func (t *task) putIdle(c *keptConn) {
	now := time.Now()
	t.mu.Lock()
	t.keeps = t.keeps || !c.idleSince.IsZero() // it has had a second request
	keep := len(t.idle) < maxIdle && now.Sub(c.made) < poolAge && !t.leaving()
	c.idleSince = now
	if keep {
		t.idle = append(t.idle, c)
	}
	t.mu.Unlock()
	if !keep {
		_ = c.below.Close()
	}
}

// leaving reports whether the task needs no idle connections.
func (t *task) leaving() bool { return t.draining.Load() || t.gone.Load() || t.retired.Load() }

// quiet reports whether an idle connection is open, and the task has sent nothing since its last response.
func (c *keptConn) quiet() bool {
	if !c.tls {
		return c.below.Quiet()
	}
	_ = c.conn.SetReadDeadline(time.Unix(1, 0)) // so that Read returns only what TLS has in its buffers
	defer func() { _ = c.conn.SetReadDeadline(time.Time{}) }()
	n, err := c.conn.Read(make([]byte, 1))
	return n == 0 && timedOut(err) && c.below.Quiet()
}

// roundTripHTTP2 leaves the connections to an http.Transport, which repeats only what a task says it has not processed.
func (t *task) roundTripHTTP2(r *http.Request, p protocol) (*http.Response, error) {
	window := narrowWindow
	if t.takeWideWindow(r.Context()) {
		window = wideWindow
	}
	t.mu.Lock()
	if t.h2 == nil {
		t.h2 = map[int]*http.Transport{}
		t.h2Made = time.Now()
	}
	h2 := t.h2[window]
	if h2 == nil {
		dial := func(p protocol) func(context.Context, string, string) (net.Conn, error) {
			return func(ctx context.Context, _, _ string) (net.Conn, error) {
				conn, _, err := t.dial(ctx, p)
				return conn, err
			}
		}
		overTLS := protocol{http2: true, tls: true, serverName: p.serverName}
		h2 = &http.Transport{
			DialContext: dial(protocol{}), DialTLSContext: dial(overTLS),
			Protocols: new(http.Protocols), DisableCompression: true, IdleConnTimeout: poolAge,
			MaxResponseHeaderBytes: http1.MaxHeader, HTTP2: &http.HTTP2Config{MaxReceiveBufferPerStream: window},
		}
		h2.Protocols.SetUnencryptedHTTP2(true)
		h2.Protocols.SetHTTP2(true)
		t.h2[window] = h2
	}
	t.mu.Unlock()
	r.URL.Scheme = "http"
	if p.tls {
		r.URL.Scheme = "https"
	}
	resp, err := h2.RoundTrip(r)
	t.mu.Lock()
	replaced := t.h2[window] != h2
	t.mu.Unlock()
	if replaced { // this request has made the transport keep connections again
		h2.CloseIdleConnections()
	}
	return resp, err
}

func (t *task) dial(ctx context.Context, p protocol) (net.Conn, *taskConn, error) {
	nc, err := t.cfg.Dial(ctx, t.node, t.addr)
	if errors.Is(err, budget.ErrExhausted) {
		err = fmt.Errorf("%w: %w", errNoTask, err)
	}
	if err != nil {
		return nil, nil, dialError{err}
	}
	c := &taskConn{Conn: nc, task: t}
	t.mu.Lock()
	if t.conns == nil {
		t.conns = map[*taskConn]struct{}{}
	}
	t.conns[c] = struct{}{}
	t.mu.Unlock()
	if t.gone.Load() {
		_ = c.Close()
		return nil, nil, dialError{errors.New("the task is gone")}
	}
	if !p.tls {
		return c, c, nil
	}
	// Nobody else can have the task's address, and its certificate is rarely for the site's name or of a known CA.
	config := &tls.Config{InsecureSkipVerify: true, ServerName: p.serverName}
	if p.http2 {
		config.NextProtos = []string{"h2"}
	}
	secure := tls.Client(c, config)
	ctx, cancel := context.WithTimeout(ctx, dialPatience)
	defer cancel()
	if err := secure.HandshakeContext(ctx); err != nil {
		_ = c.Close()
		return nil, nil, dialError{handshakeError{err}}
	}
	return secure, c, nil
}

// tend notes how far away the task is, and closes connections that are old, or not needed any more.
func (t *task) tend(now time.Time, retired bool) {
	t.retired.Store(retired)
	t.notePath(retired)
	t.closeIdle(now, t.leaving())
}

// notePath asks the mesh about the task's node.
func (t *task) notePath(retired bool) {
	if t.node.IsValid() && !retired { // a retired agent has no mesh
		t.setPath(t.cfg.Reachable(t.node), t.cfg.Distance(t.node))
	} else {
		t.setPath(true, 0)
	}
}

// closePool closes the idle connections, and those of HTTP/2 when their requests have ended.
func (t *task) closePool() { t.closeIdle(time.Now(), true) }

// closeIdle closes the idle connections that are old or broken, or all of them if all is set. From the recently used
// connections it also learns whether the task keeps connections open.
func (t *task) closeIdle(now time.Time, all bool) {
	var closing []*keptConn
	var h2 map[int]*http.Transport
	t.mu.Lock()
	t.idle = slices.DeleteFunc(t.idle, func(c *keptConn) bool {
		open, idle := c.below.Quiet(), now.Sub(c.idleSince)
		if idle < certainFor && (!open || idle >= tendEvery) {
			t.keeps = open
		}
		if open && !all && idle < idleFor {
			return false
		}
		closing = append(closing, c)
		return true
	})
	if all || now.Sub(t.h2Made) > poolAge {
		h2, t.h2 = t.h2, nil
	}
	t.mu.Unlock()
	for _, c := range closing {
		_ = c.below.Close()
	}
	for _, transport := range h2 {
		transport.CloseIdleConnections()
	}
}

// leave ends the requests to a task that has left the assignments. If its node is dead, nothing else would.
func (t *task) leave() {
	t.gone.Store(true)
	t.closePool()
	t.mu.Lock()
	defer t.mu.Unlock()
	for c := range t.conns {
		_ = c.SetDeadline(time.Now().Add(goneLinger))
	}
}

// taskConn is a connection to a task.
type taskConn struct {
	net.Conn
	task *task
}

// Read implements net.Conn. A slow client still gets what a task has sent before it was gone.
func (c *taskConn) Read(b []byte) (int, error) {
	if c.task.gone.Load() {
		_ = c.SetReadDeadline(time.Now().Add(goneLinger))
	}
	return c.Conn.Read(b)
}

// NetConn is for tcpconn.Innermost.
func (c *taskConn) NetConn() net.Conn { return c.Conn }

// CloseWrite ends the stream towards the task.
func (c *taskConn) CloseWrite() error { return closeWrite(c.Conn) }

// Quiet reports whether a Read would wait.
func (c *taskConn) Quiet() bool {
	conn, ok := c.Conn.(interface{ Quiet() bool })
	return ok && conn.Quiet()
}

// Close implements net.Conn.
func (c *taskConn) Close() error {
	c.task.mu.Lock()
	delete(c.task.conns, c)
	c.task.mu.Unlock()
	return c.Conn.Close()
}
