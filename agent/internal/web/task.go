package web

import (
	"context"
	"errors"
	"net"
	"net/http"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// maxIdle limits the idle connections to one task.
	maxIdle = 1024
	// poolAge is how long a task's connections get new requests. Then others replace them: the agent of the task's node
	// may have been upgraded, and the old one waits for their end.
	poolAge = 30 * time.Second
	// idleFor is how long an idle connection of HTTP/1.1 is kept. Node.js, Apache and uvicorn close theirs after 5 s,
	// and a POST that meets this can only fail.
	idleFor = 4 * time.Second
	// avoidFor is how long a task that has failed gets requests only if no other takes them.
	avoidFor = 5 * time.Second
	// goneLinger is how long the connection to a task that is gone may be silent. Its last answer may be on its way.
	goneLinger = time.Second
	// maxResponseHeader limits the header of a task's response, in bytes.
	maxResponseHeader = 1 << 20
)

type taskKey struct {
	id   string
	node netip.Addr // zero for this node
	addr netip.AddrPort
}

// task is a port of a task, with the connections to it.
type task struct {
	taskKey
	cfg *Config

	// idle is nil until a request needs it.
	idle                        atomic.Pointer[transports]
	draining, gone, unreachable atomic.Bool
	// failed is when it has last failed, in nanoseconds since 1970; 0 once that is avoidFor ago.
	failed atomic.Int64

	mu    sync.Mutex
	conns map[*taskConn]struct{}
}

// transports keep the idle connections to a task.
type transports struct {
	h1, h2c *http.Transport
	made    time.Time
}

// dialError is the error of a request of which the task has got nothing.
type dialError struct{ error }

// Unwrap returns the error of Config.Dial.
func (e dialError) Unwrap() error { return e.error }

func (t *task) roundTrip(r *http.Request, h2c bool) (*http.Response, error) {
	ts := t.idle.Load()
	if ts == nil {
		ts = &transports{h1: t.newTransport(), h2c: t.newTransport(), made: time.Now()}
		ts.h2c.Protocols, ts.h2c.IdleConnTimeout = new(http.Protocols), poolAge
		ts.h2c.Protocols.SetUnencryptedHTTP2(true)
		if !t.idle.CompareAndSwap(nil, ts) {
			return t.roundTrip(r, h2c)
		}
	}
	transport := ts.h1
	if h2c {
		transport = ts.h2c
	}
	resp, err := transport.RoundTrip(r)
	if t.idle.Load() != ts { // this request has made the transport keep connections again
		transport.CloseIdleConnections()
	}
	return resp, err
}

func (t *task) newTransport() *http.Transport {
	return &http.Transport{
		DialContext:            t.dial,
		DisableCompression:     true,
		MaxIdleConnsPerHost:    maxIdle,
		IdleConnTimeout:        idleFor,
		MaxResponseHeaderBytes: maxResponseHeader,
	}
}

func (t *task) dial(ctx context.Context, _, _ string) (net.Conn, error) {
	nc, err := t.cfg.Dial(ctx, t.node, t.addr)
	if err != nil {
		return nil, dialError{err}
	}
	c := &taskConn{Conn: nc, task: t}
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.gone.Load() {
		_ = nc.Close()
		return nil, dialError{errors.New("the task is gone")}
	}
	if t.conns == nil {
		t.conns = map[*taskConn]struct{}{}
	}
	t.conns[c] = struct{}{}
	return c, nil
}

// avoided reports whether other tasks are preferred.
func (t *task) avoided() bool { return t.failed.Load() != 0 || t.unreachable.Load() }

// tend notes whether the task is to be avoided, and closes connections that are old, or not needed any more.
func (t *task) tend(now time.Time, retired bool) {
	if failed := t.failed.Load(); failed != 0 && now.UnixNano()-failed > int64(avoidFor) {
		t.failed.CompareAndSwap(failed, 0)
	}
	t.unreachable.Store(t.node.IsValid() && !retired && !t.cfg.Reachable(t.node)) // a retired agent has no mesh
	if ts := t.idle.Load(); ts != nil && (retired || t.draining.Load() || now.Sub(ts.made) > poolAge) {
		t.closePool()
	}
}

// closePool closes the idle connections, and the others when their requests have ended.
func (t *task) closePool() {
	if ts := t.idle.Swap(nil); ts != nil {
		ts.h1.CloseIdleConnections()
		ts.h2c.CloseIdleConnections()
	}
}

// leave ends the requests to a task that has left the assignments. If its node is dead, nothing else would.
func (t *task) leave() {
	t.closePool()
	t.mu.Lock()
	defer t.mu.Unlock()
	t.gone.Store(true)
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

// Close implements net.Conn.
func (c *taskConn) Close() error {
	c.task.mu.Lock()
	delete(c.task.conns, c)
	c.task.mu.Unlock()
	return c.Conn.Close()
}
