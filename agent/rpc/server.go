package rpc

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"sync"
	"syscall"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/sync/errgroup"

	"github.com/meshswarm/meshswarm/internal/ctxtime"
	"github.com/meshswarm/meshswarm/secrets"
)

const (
	handshakeTimeout = 8 * time.Second
	// anonymousLife is how long a connection without a certificate may stay open: a join takes a moment.
	anonymousLife = 30 * time.Second
	idleTimeout   = 2 * time.Minute
	maxHeader     = 32 << 10
	maxStreams    = 250 // requests at once on one connection
)

// ServerConfig is the configuration of a Server.
type ServerConfig struct {
	// Identity returns the node's current identity, which may change.
	Identity func() *secrets.Identity
	// Allowed decides whether a verified peer may have access. It is called for every request and raft stream, after
	// role and swarm have been checked. The peer gets an *Error as it is, and any other error as ErrForbidden.
	Allowed func(secrets.Peer, Access) error
	// Relay serves the connection of a node to this manager's relay until it ends. Nil: there is none.
	Relay func(c net.Conn, nodeID string) error
	// Managers returns the control addresses of all managers, to which this one opens tunnels. Nil: it opens none.
	Managers func() []string
	// Level returns the swarm's level: callers with an older program get nothing but the CA's certificate. Nil: no
	// caller is too old.
	Level    func() int
	Limits   Limits
	Logger   *slog.Logger
	Registry prometheus.Registerer
}

// Server serves the control port. Register the routes' handlers before Run.
type Server struct {
	cfg        ServerConfig
	log        *slog.Logger
	logLimiter *LogLimiter
	conns      *connTracker
	callers    *callerLimits
	mux        *http.ServeMux
	routes     []Route
	raft       raftSwitch
	metrics    *serverMetrics
}

// NewServer checks cfg and returns a Server that answers GET /v1/ca only.
func NewServer(cfg ServerConfig) (*Server, error) {
	if cfg.Identity == nil || cfg.Allowed == nil {
		return nil, errors.New("rpc: a Server needs Identity and Allowed")
	}
	cfg.Logger = cmp.Or(cfg.Logger, slog.New(slog.DiscardHandler))
	log := cfg.Logger.With("component", "rpc")
	s := &Server{
		cfg:        cfg,
		log:        log,
		logLimiter: NewLogLimiter(log),
		conns:      newConnTracker(cfg.Limits),
		callers:    newCallerLimits(),
		mux:        http.NewServeMux(),
	}
	metrics, err := newServerMetrics(cfg.Registry, s.conns.size)
	if err != nil {
		return nil, err
	}
	s.metrics = metrics
	s.Handle(PathCA, http.HandlerFunc(s.serveCA))
	return s, nil
}

func (s *Server) serveCA(w http.ResponseWriter, _ *http.Request) {
	w.Header().Set("Content-Type", "application/x-pem-file")
	_, _ = w.Write(s.cfg.Identity().RootPEM())
}

// Listen opens the control port. Its errors say what the user can do.
func Listen(addr string) (net.Listener, error) {
	ln, err := net.Listen("tcp", addr)
	switch {
	case errors.Is(err, syscall.EADDRINUSE):
		return nil, fmt.Errorf("open control port %s: %w: another node or program holds it; "+
			"choose another with --listen-addr", addr, err)
	case errors.Is(err, syscall.EADDRNOTAVAIL):
		return nil, fmt.Errorf("open control port %s: %w: this machine does not have that address; check --listen-addr",
			addr, err)
	case errors.Is(err, syscall.EACCES):
		return nil, fmt.Errorf("open control port %s: %w: choose a port above 1023 with --listen-addr", addr, err)
	case err != nil:
		return nil, fmt.Errorf("open control port %s: %w", addr, err)
	}
	return ln, nil
}

// Run serves ln until ctx ends or ln fails. Then it closes ln and all connections, and returns after the last handler.
func (s *Server) Run(ctx context.Context, ln net.Listener) error {
	s.conns.open()
	chanListener := newChanListener(ln.Addr())
	srv := s.httpServer(ctx)
	g, ctx := errgroup.WithContext(ctx)
	var handshakes sync.WaitGroup
	g.Go(func() error { return s.accept(ctx, ln, chanListener, &handshakes) })
	g.Go(func() error {
		if err := srv.Serve(chanListener); ctx.Err() == nil {
			return fmt.Errorf("serve control port: %w", err)
		}
		return nil
	})
	g.Go(func() error {
		<-ctx.Done()
		_ = ln.Close()
		_ = chanListener.Close()
		s.raft.close()
		s.conns.close()
		_ = srv.Close()
		return nil
	})
	err := g.Wait()
	handshakes.Wait()
	s.conns.handlers.Wait()
	return err
}

// httpServer returns the server of HTTP/2. Its connections arrive after their handshake.
func (s *Server) httpServer(ctx context.Context) *http.Server {
	var protocols http.Protocols
	protocols.SetHTTP2(true)
	return &http.Server{
		Handler:           s.mux,
		Protocols:         &protocols,
		ReadHeaderTimeout: handshakeTimeout,
		IdleTimeout:       idleTimeout,
		MaxHeaderBytes:    maxHeader,
		ErrorLog:          slog.NewLogLogger(s.log.Handler(), slog.LevelDebug),
		BaseContext:       func(net.Listener) context.Context { return ctx },
		HTTP2: &http.HTTP2Config{
			// A client has a buffer of this size for each stream that it sends.
			MaxReadFrameSize:     64 << 10,
			MaxConcurrentStreams: maxStreams,
			SendPingTimeout:      10 * time.Second,
			PingTimeout:          5 * time.Second,
			WriteByteTimeout:     sendTimeout,
			// What has arrived and no handler has read.
			MaxReceiveBufferPerConnection: 512 << 10,
			MaxReceiveBufferPerStream:     256 << 10,
		},
	}
}

// accept takes connections until ln closes.
func (s *Server) accept(
	ctx context.Context, ln net.Listener, chanListener *chanListener, handshakes *sync.WaitGroup,
) error {
	for {
		raw, err := ln.Accept()
		if ctx.Err() != nil {
			if err == nil {
				_ = raw.Close()
			}
			return nil
		}
		if err != nil {
			if !temporary(err) {
				return fmt.Errorf("accept on control port: %w", err)
			}
			s.log.Warn("accept on control port", "err", err)
			if ctxtime.Sleep(ctx, 100*time.Millisecond) != nil {
				return nil
			}
			continue
		}
		c, evicted, reason := s.conns.admit(raw)
		if reason != "" {
			s.metrics.refused.WithLabelValues(reason).Inc()
		}
		if evicted != nil {
			s.logLimiter.Warn(evicted.source, "connection without a certificate gave way to a newer one",
				"reason", reason)
			_ = evicted.Close()
		}
		if c == nil {
			_ = raw.Close()
			continue
		}
		handshakes.Go(func() { s.serveConn(ctx, c, chanListener) })
	}
}

// temporary reports whether accept may succeed later: the process is out of descriptors, or the peer has already left.
func temporary(err error) bool {
	return errors.Is(err, syscall.EMFILE) || errors.Is(err, syscall.ENFILE) || errors.Is(err, syscall.ENOBUFS) ||
		errors.Is(err, syscall.ENOMEM) || errors.Is(err, syscall.ECONNABORTED)
}

// serveConn does the TLS handshake and passes the connection on.
func (s *Server) serveConn(ctx context.Context, c *conn, chanListener *chanListener) {
	tc := tls.Server(c, &tls.Config{
		MinVersion: tls.VersionTLS13,
		GetConfigForClient: func(*tls.ClientHelloInfo) (*tls.Config, error) {
			cfg := s.cfg.Identity().ServerTLS(s.protocols()...)
			cfg.DynamicRecordSizingDisabled = true // throughput matters more here than the first byte
			return cfg, nil
		},
	})
	hctx, cancel := context.WithTimeout(ctx, handshakeTimeout)
	err := tc.HandshakeContext(hctx)
	cancel()
	if err == nil {
		err = s.demux(tc, c, chanListener)
	}
	if err != nil {
		s.metrics.refused.WithLabelValues("handshake").Inc()
		s.log.Debug("connection refused", "addr", c.RemoteAddr().String(), "err", err)
		_ = c.Close()
	}
}

// demux passes a connection to HTTP or to raft, by its protocol.
func (s *Server) demux(tc *tls.Conn, c *conn, chanListener *chanListener) error {
	cs := tc.ConnectionState()
	peer, err := secrets.PeerOf(cs)
	life := anonymousLife
	switch {
	case err == nil:
		if err := s.conns.identify(c, peer.NodeID); err != nil {
			if errors.Is(err, errNodeConns) {
				s.logLimiter.Warn(peer.NodeID, "connection refused: the node has too many",
					"addr", c.RemoteAddr().String())
			}
			return err
		}
		life = time.Until(peer.Expiry)
	case !errors.Is(err, secrets.ErrNoCertificate):
		return err
	}
	timer := time.AfterFunc(life, func() { _ = c.Close() })
	c.onClose(func() { timer.Stop() })
	switch cs.NegotiatedProtocol {
	case ProtoHTTP:
		return chanListener.put(tc)
	case ProtoTunnel:
		if err := s.serveTunnel(tc); err != nil {
			s.log.Debug("a tunnel to another manager has failed", "addr", c.RemoteAddr().String(), "err", err)
		}
		return nil
	case ProtoRelay:
		if err != nil {
			return err
		}
		return s.serveRelay(tc, c, peer)
	case ProtoRaft:
		if err != nil {
			return err
		}
		if err := s.check(peer, AccessRaft); err != nil {
			s.logRefusal(peer, AccessRaft, c.RemoteAddr().String(), err)
			return fmt.Errorf("raft stream of node %s: %w", peer.NodeID, err)
		}
		return s.raft.put(&repeatConn{Conn: &trustedConn{Conn: tc, identity: s.cfg.Identity, peer: peer}})
	}
	return fmt.Errorf("the client does not support ALPN %s or %s", ProtoHTTP, ProtoRaft)
}

// protocols are those that the control port serves.
func (s *Server) protocols() []string {
	all := []string{ProtoRaft, ProtoHTTP}
	if s.cfg.Relay != nil {
		all = append(all, ProtoRelay)
	}
	if s.cfg.Managers != nil {
		all = append(all, ProtoTunnel)
	}
	return all
}

// Cut closes all connections of a node, and returns their number.
func (s *Server) Cut(nodeID string) int {
	conns := s.conns.of(nodeID)
	for _, c := range conns {
		_ = c.Close()
	}
	return len(conns)
}
