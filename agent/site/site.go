package site

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"log"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/time/rate"

	"github.com/meshswarm/meshswarm/agent/logs"
	"github.com/meshswarm/meshswarm/internal/budget"
	"github.com/meshswarm/meshswarm/internal/wakeup"
	"github.com/meshswarm/meshswarm/netstack/gate"
)

// Keys is what a node has of the sites' certificates. Its methods are called concurrently, and must not wait for a CA.
type Keys interface {
	// Certificate is tls.Config.GetCertificate. It also answers TLS-ALPN-01, whose protocol the Server offers.
	Certificate(hello *tls.ClientHelloInfo) (*tls.Certificate, error)
	// Token returns the answer to an HTTP-01 challenge. host is in lower case, without a port.
	Token(host, token string) (answer string, ok bool)
	// PassOn is called with each client of the HTTPS port, before its handshake. A node without keys passes the stream
	// to one that has them, and returns true when the stream has ended, or none takes it. The Server then closes it.
	// pipe copies one direction until it ends, within the budget. It changes the read deadline of from.
	PassOn(client net.Conn, pipe func(to io.Writer, from net.Conn) error) bool
	// Available reports whether this node has the keys, or reaches one that has them.
	Available() bool
}

// Config connects a Server to its node.
type Config struct {
	NodeID string
	// Dial connects to a task. node is the mesh address of the task's node, zero for this one. A connection is used
	// again only if it has a method Quiet() bool, which reports that a Read would wait.
	Dial func(ctx context.Context, node netip.Addr, task netip.AddrPort) (net.Conn, error)
	// RelayKeepalives lets a task's keepalives find out that the client of a tunnel is dead, until stop is called. It
	// may be nil.
	RelayKeepalives func(task, client net.Conn) (stop func())
	// Reachable reports whether another node, given its mesh address, answers at present.
	Reachable func(node netip.Addr) bool
	// Answers is a steadier Reachable, for the health path. It also probes a node to which no packets go.
	Answers func(node netip.Addr) bool
	// Distance returns the round trip to another node; zero if it is unknown.
	Distance func(node netip.Addr) time.Duration
	// Keys may be nil: then every TLS handshake fails.
	Keys Keys
	// Budget limits the memory of connections and requests. The default suits a large machine.
	Budget *budget.Account
	// Gates count the requests that have passed their site's guards, and make them wait. It may be nil.
	Gates *gate.Set
	// Record takes the requests that have failed, some refused ones, and all of a site with the option log.
	// It must not wait, and may be nil.
	Record func(site logs.Source, r logs.Request)
	Logger *slog.Logger
}

// limits are what clients may take of a node. docs/reference/threat-model.md lists them.
type limits struct {
	// header is the time for the TLS handshake, and for the header of a request. idle is the time between requests.
	// stall is how long a client may send nothing of a body, or take nothing of a response.
	header, idle, stall time.Duration
	headerBytes         int
	// streams are those of one HTTP/2 connection.
	streams int
}

var defaultLimits = limits{
	header: 10 * time.Second, idle: 2 * time.Minute, stall: time.Minute,
	headerBytes: 64 << 10, streams: 128,
}

const (
	// retiredIdle is how long a client of a retired Server may be idle.
	retiredIdle = 3 * time.Second
	// acmeProtocol is the ALPN protocol of TLS-ALPN-01 (RFC 8737).
	acmeProtocol = "acme-tls/1"
)

// Server serves the sites of a node. It is safe for concurrent use.
type Server struct {
	cfg      Config
	limits   limits
	tls      *tls.Config
	accepted *queue
	clients  clients
	logins   *logins
	buckets  *buckets
	machine  *machine
	retired  atomic.Bool
	requests atomic.Uint64 // since tend has last looked
	resting  atomic.Bool   // tend has stopped looking
	changed  chan struct{} // capacity 1: tend has to end its rest
	suspects chan suspect
	routes   atomic.Pointer[routes]
	handlers atomic.Int64 // the calls of serve that have not returned
	writing  atomic.Int64 // the writes to clients that have not returned

	// These limit the log's lines about the PROXY protocol.
	untrustedLog, brokenLog rate.Sometimes

	assigning sync.Mutex // one Assign at a time
}

// New returns a Server without sites.
func New(cfg Config) *Server {
	cfg.Budget = cmp.Or(cfg.Budget, budget.ForMemory(0))
	if cfg.RelayKeepalives == nil {
		cfg.RelayKeepalives = func(_, _ net.Conn) func() { return func() {} }
	}
	s := &Server{
		cfg:      cfg,
		limits:   defaultLimits,
		tls:      &tls.Config{MinVersion: tls.VersionTLS12, NextProtos: []string{"h2", "http/1.1", acmeProtocol}},
		accepted: &queue{conns: make(chan net.Conn), closed: make(chan struct{})},
		clients:  clients{budget: cfg.Budget},
		logins:   newLogins(),
		buckets:  newBuckets(),
		machine:  &machine{interfaceAddrs: net.InterfaceAddrs},
		changed:  make(chan struct{}, 1),
		suspects: make(chan suspect, maxSuspects),
	}
	s.untrustedLog.Interval, s.brokenLog.Interval = time.Minute, time.Minute
	if cfg.Keys != nil {
		s.tls.GetCertificate = s.certificate
	}
	s.routes.Store(&routes{})
	return s
}

// silent discards net/http's log lines about single connections, which any client can cause.
var silent = log.New(io.Discard, "", 0)

// Run serves until ctx ends, and then closes all connections and waits for their handlers.
func (s *Server) Run(ctx context.Context) error {
	srv := &http.Server{
		Handler:           http.HandlerFunc(s.serve),
		ReadHeaderTimeout: s.limits.header,
		IdleTimeout:       s.limits.idle,
		MaxHeaderBytes:    s.limits.headerBytes,
		Protocols:         new(http.Protocols),
		HTTP2: &http.HTTP2Config{
			MaxConcurrentStreams: s.limits.streams, MaxReadFrameSize: 64 << 10, WriteByteTimeout: s.limits.stall,
			MaxReceiveBufferPerStream: streamWindow, MaxReceiveBufferPerConnection: s.limits.streams * streamWindow,
		},
		ErrorLog:    silent,
		BaseContext: func(net.Listener) context.Context { return ctx },
		ConnContext: withConn,
		ConnState:   noteState,
	}
	srv.Protocols.SetHTTP1(true)
	srv.Protocols.SetHTTP2(true)
	srv.Protocols.SetUnencryptedHTTP2(true)
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error {
		if err := srv.Serve(s.accepted); ctx.Err() == nil {
			return fmt.Errorf("serve sites: %w", err)
		}
		return nil
	})
	g.Go(func() error {
		s.probeSuspects(ctx)
		return nil
	})
	g.Go(func() error {
		s.tend(ctx)
		_ = s.accepted.Close()
		s.clients.end()
		for _, t := range s.routes.Load().tasks {
			t.retired.Store(true)
			t.closePool()
		}
		return nil
	})
	err := g.Wait()
	s.awaitHandlers()
	return err
}

// handlerPatience is how long Run waits for handlers whose connections are closed. The log that they write may hang.
const handlerPatience = 2 * time.Second

// awaitHandlers polls, because net/http can still start a handler for a request that it has read.
func (s *Server) awaitHandlers() {
	deadline := time.Now().Add(handlerPatience)
	for s.handlers.Load() > 0 && time.Now().Before(deadline) {
		time.Sleep(time.Millisecond)
	}
}

// AcceptHTTP takes a client of the HTTP port. It waits for the first bytes of a trusted proxy, as AcceptHTTPS does.
func (s *Server) AcceptHTTP(client net.Conn) {
	if c := s.enter(client); c != nil {
		s.accepted.put(c)
	}
}

// AcceptHTTPS takes a client of the HTTPS port. If the node passes the stream on, it returns when that has ended.
func (s *Server) AcceptHTTPS(client net.Conn) {
	c := s.enter(client)
	if c == nil {
		return
	}
	c.state.Store(busy)
	if s.cfg.Keys != nil && s.passOn(c) {
		_ = c.Close()
		return
	}
	c.state.Store(fresh)
	s.accepted.put(tls.Server(c, s.tls))
}

// ServePassed serves the TLS streams that other nodes pass on, until ln is closed. Each stream's RemoteAddr must be the
// client's address. Open streams continue after ln is closed.
func (s *Server) ServePassed(ln net.Listener) error {
	for {
		stream, err := ln.Accept()
		if errors.Is(err, net.ErrClosed) {
			return nil
		} else if err != nil {
			return fmt.Errorf("accept the clients of other nodes: %w", err)
		}
		if c := s.admitAt(stream, inStack); c != nil {
			s.accepted.put(tls.Server(c, s.tls))
		}
	}
}

// Retire asks the clients to reconnect, because another agent has taken over the ports.
func (s *Server) Retire() {
	s.retired.Store(true)
	wakeup.Send(s.changed)
}

// Connections returns the number of the clients' connections.
func (s *Server) Connections() int { return s.clients.count() }

// queue is a net.Listener of the connections that are put into it.
type queue struct {
	conns  chan net.Conn
	closed chan struct{}
	once   sync.Once
}

func (q *queue) put(c net.Conn) {
	select {
	case q.conns <- c:
	case <-q.closed:
		_ = c.Close()
	}
}

// Accept implements net.Listener.
func (q *queue) Accept() (net.Conn, error) {
	select {
	case c := <-q.conns:
		return c, nil
	case <-q.closed:
		return nil, net.ErrClosed
	}
}

// Close implements net.Listener.
func (q *queue) Close() error {
	q.once.Do(func() { close(q.closed) })
	return nil
}

// Addr implements net.Listener.
func (q *queue) Addr() net.Addr { return &net.TCPAddr{} }
