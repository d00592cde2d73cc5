package api

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"os"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/docker/docker/api"
	"github.com/docker/docker/api/server/middleware"
	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/registry"
	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/client"
	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/sync/errgroup"
	"golang.org/x/sync/semaphore"

	"github.com/meshswarm/meshswarm/agent/access"
	"github.com/meshswarm/meshswarm/agent/ctxtime"
	"github.com/meshswarm/meshswarm/agent/handover"
	"github.com/meshswarm/meshswarm/internal/ownapi"
	"github.com/meshswarm/meshswarm/raft/state"
)

// Versions of the Docker Engine API that the socket speaks.
const (
	MaxVersion = api.DefaultVersion
	MinVersion = api.MinSupportedAPIVersion
)

// Limits of the listeners.
const (
	maxConns        = 1024
	maxHeaderBytes  = 256 << 10
	maxSwarmBody    = 4 << 20  // a raft entry holds 1.5 MiB, which base64 and JSON enlarge
	maxBodies       = 32 << 20 // of all such requests together
	headerTimeout   = 10 * time.Second
	idleTimeout     = 5 * time.Minute
	shutdownTimeout = 5 * time.Second
	drainPoll       = 5 * time.Millisecond
)

// Config configures a Server. Socket, Node and Engine must be set.
type Config struct {
	// Socket is the path of the unix socket.
	Socket string
	// TCP is an additional address for the API.
	TCP  TCP
	Node LocalNode
	// Engine is the client of the node's container engine. Only its address and dialer are used.
	Engine *client.Client
	// Forward sends a request to another manager: https://<control address>/v1/api/… with this node's certificate. If
	// it is nil, a manager that does not lead answers 503.
	Forward http.RoundTripper
	// NewToken creates a join token for the CA with this certificate (PEM). If it is nil, tokens cannot be rotated.
	NewToken func(rootCertPEM []byte) (string, error)
	// NewSpec returns the default spec of a new swarm.
	NewSpec func() swarm.Spec
	// NewUnlockKey creates a key that seals the managers' data (SWMKEY-1-…). If it is nil, managers cannot be locked.
	NewUnlockKey func() (string, error)
	// Authority changes the swarm's CA. If it is nil, the CA cannot be changed.
	Authority Authority
	// CheckConstraints checks placement constraints (sched.CheckConstraints). If it is nil, services with constraints
	// are rejected as not supported.
	CheckConstraints func(exprs []string) error
	// Placeable returns a function that reports whether a node satisfies a placement (sched.Placeable). If it is nil, a
	// task whose spec differs only in its placement counts as up to date when the update has ended.
	Placeable func(p *swarm.Placement) func(n *state.Node) bool
	// Held returns why a node gets no tasks for a while, "" if it gets tasks (sched.Held). It may be nil.
	Held func(n *state.Node, now time.Time) string
	// Explain returns why the tasks of a service run where they do, or do not run (sched.Explain). The service exists
	// in v, and the response is the result as JSON. If it is nil, this is not supported.
	Explain func(v state.View, serviceID string, now time.Time) (any, error)
	// Overlaps returns Machine.Overlaps; it may be nil.
	Overlaps func() []ownapi.Overlap
	// PlanRebalance returns the replicas of a service that should run on other nodes (sched.PlanRebalance), none if
	// they are evenly spread. If it is nil, this is not supported.
	PlanRebalance func(v state.View, serviceID string, now time.Time) ([]state.Move, error)
	// DescribeImage returns which image a name means in the swarm, for images that no registry has (image.Exchange). If
	// it is nil, only registries are asked.
	DescribeImage func(ctx context.Context, name string) (registry.DistributionInspect, error)
	// Backup writes the state in a view to w, sealed as the request's body says. If it is nil, this is not supported.
	Backup func(v state.View, how []byte, w io.Writer) error
	// Attacher connects containers of `docker run --network` to the swarm's networks. If it is nil, such containers are
	// rejected.
	Attacher Attacher
	// Dialer connects requests to the containers of tasks. If it is nil, this is not supported.
	Dialer Dialer
	// Usage measures the container of a process on this machine (docker.Usage) where the engine does not. If it is nil,
	// only the engine measures.
	Usage func(pid int) (*container.StatsResponse, error)
	// Stats returns what this node's manager has measured, nil while it starts. If it is nil, this is not supported.
	Stats func() StatsSource
	// Upgrader replaces the node's program. If it is nil, this is not supported.
	Upgrader Upgrader
	// Sockets provides the listeners, and may keep them for the next agent. It may be nil.
	Sockets *handover.Sockets
	// DataDir is the node's data directory, which `meshswarm doctor` shows. The audit log is in it.
	DataDir string
	// StartError returns Machine.StartError; it may be nil.
	StartError func() string
	// LogFile is the node's log.
	LogFile string
	// Version is meshswarm's own.
	Version string
	// Now is the clock for the times in proposals; nil means time.Now.
	Now func() time.Time

	Logger   *slog.Logger
	Registry prometheus.Registerer
}

// Server serves a node's socket.
type Server struct {
	cfg         Config
	log         *slog.Logger
	backend     *Backend
	engine      *engine
	routes      []route
	versions    *middleware.VersionMiddleware
	metrics     *metrics
	eventBuffer *eventBuffer
	exposed     exposedPorts
	connections connections
	audit       access.AuditLog
	active      sync.WaitGroup
	// listening is closed when the socket takes connections.
	listening chan struct{}
	// draining is closed by Drain. listeners has a channel for each *connLimit, closed after its last Accept.
	draining  chan struct{}
	listeners sync.Map
	// leaderWait limits how long requests wait for a leader. leaderMissing is set while the last one has waited in
	// vain.
	leaderWait    time.Duration
	leaderMissing atomic.Bool
	// shutdownTimeout is how long Run waits for requests in progress after their contexts have ended.
	shutdownTimeout time.Duration
	// restartsUntil is until when a list of containers waits for those that start again with the node.
	restartsUntil time.Time
	bodies        *semaphore.Weighted // bytes
}

// New checks the configuration. It does not open anything.
func New(cfg Config) (*Server, error) {
	switch {
	case cfg.Socket == "":
		return nil, errors.New("api: no socket path")
	case cfg.Node == nil:
		return nil, errors.New("api: no Node")
	case cfg.Engine == nil:
		return nil, errors.New("api: no engine client")
	}
	if cfg.Now == nil {
		cfg.Now = time.Now
	}
	if cfg.NewSpec == nil {
		cfg.NewSpec = func() swarm.Spec { return swarm.Spec{} }
	}
	if cfg.Logger == nil {
		cfg.Logger = slog.New(slog.DiscardHandler)
	}
	if cfg.Version == "" {
		cfg.Version = "0.0.0"
	}
	vm, err := middleware.NewVersionMiddleware(cfg.Version, MaxVersion, MinVersion)
	if err != nil {
		return nil, fmt.Errorf("api: %w", err)
	}
	m, err := newMetrics(cfg.Registry)
	if err != nil {
		return nil, fmt.Errorf("api: register metrics: %w", err)
	}
	s := &Server{
		cfg:             cfg,
		log:             cfg.Logger.With("component", "api"),
		versions:        vm,
		metrics:         m,
		engine:          newEngine(cfg.Engine),
		listening:       make(chan struct{}),
		draining:        make(chan struct{}),
		leaderWait:      leaderWait,
		shutdownTimeout: shutdownTimeout,
		restartsUntil:   time.Now().Add(restartsTimeout),
		connections:     connections{changing: make(chan struct{}, 1)},
		bodies:          semaphore.NewWeighted(maxBodies),
	}
	s.backend = &Backend{
		local:            cfg.Node,
		engine:           s.engine,
		now:              cfg.Now,
		newToken:         cfg.NewToken,
		authority:        cfg.Authority,
		newSpec:          cfg.NewSpec,
		newUnlockKey:     cfg.NewUnlockKey,
		checkConstraints: cfg.CheckConstraints,
		placeable:        cfg.Placeable,
		held:             cfg.Held,
		planRebalance:    cfg.PlanRebalance,
	}
	s.backend.resolveImage = s.resolveImage
	s.audit.Dir = cfg.DataDir
	s.eventBuffer = newEventBuffer(cfg.Node.Cluster, cfg.Now())
	s.routes = s.allRoutes()
	return s, nil
}

// Listening is closed when the socket accepts connections.
func (s *Server) Listening() <-chan struct{} { return s.listening }

// Run serves the socket until ctx ends, and can be called once. Streams end with ctx; other requests in progress get a
// few seconds to finish.
func (s *Server) Run(ctx context.Context) error {
	defer s.engine.close()
	var (
		tcp    net.Listener
		secure *tls.Config
		err    error
	)
	if s.cfg.TCP.Addr != "" { // before the socket: a client that finds the socket also finds the address
		tcp, secure, err = s.cfg.TCP.listen(s.cfg.Sockets)
		if err != nil && !(s.cfg.TCP.WaitForAddr && errors.Is(err, syscall.EADDRNOTAVAIL)) {
			return err
		}
	}
	ln, err := listenUnix(ctx, s.cfg.Sockets, s.cfg.Socket)
	if err != nil {
		if tcp != nil {
			_ = tcp.Close()
		}
		return err
	}
	close(s.listening)
	defer func() {
		if !s.cfg.Sockets.Shared("unix", s.cfg.Socket) {
			_ = os.Remove(s.cfg.Socket)
		}
	}()
	g, gctx := errgroup.WithContext(ctx)
	s.log.Info("serving the Docker Engine API", "addr", s.cfg.Socket)
	socket := &socketListener{path: s.cfg.Socket, sockets: s.cfg.Sockets, log: s.log, current: ln}
	s.serveAt(gctx, g, socket, http.HandlerFunc(s.serveSocket), nil)
	g.Go(func() error {
		socket.watchFile(gctx)
		return nil
	})
	serveTCP := func() {
		s.log.Info("serving the Docker Engine API to clients with certificates", "addr", tcp.Addr())
		s.serveAt(gctx, g, tcp, s.cfg.TCP.noBrowsers(http.HandlerFunc(s.serveSocket)), secure)
	}
	if tcp != nil {
		serveTCP()
	} else if s.cfg.TCP.Addr != "" {
		g.Go(func() (err error) {
			if tcp, secure, err = s.cfg.TCP.await(gctx, s.cfg.Sockets, s.log); tcp != nil {
				serveTCP()
			}
			return err
		})
	}
	g.Go(func() error {
		s.eventBuffer.run(gctx)
		return nil
	})
	g.Go(func() error {
		(&peopleServer{Server: s, conns: &peopleConns{}}).run(gctx)
		return nil
	})
	err = g.Wait()
	s.active.Wait() // http.Server does not wait for hijacked streams
	if ctx.Err() != nil {
		return nil
	}
	return err
}

// Drain leaves new connections to the next agent, and returns when the open ones have ended, or ctx has. It can be
// called once.
func (s *Server) Drain(ctx context.Context) {
	close(s.draining)
	for limit, accepted := range s.listeners.Range {
		<-accepted.(chan struct{}) // until then, one more connection may come
		for ctxtime.Sleep(ctx, drainPoll) == nil && limit.(*connLimit).open() > 0 {
		}
	}
}

// serveAt serves one listener until ctx ends.
func (s *Server) serveAt(ctx context.Context, g *errgroup.Group, ln net.Listener, h http.Handler, secure *tls.Config) {
	srv := &http.Server{
		Handler:           h,
		ReadHeaderTimeout: headerTimeout,
		IdleTimeout:       idleTimeout,
		MaxHeaderBytes:    maxHeaderBytes,
		BaseContext:       func(net.Listener) context.Context { return ctx },
		ErrorLog:          slog.NewLogLogger(s.log.Handler(), slog.LevelDebug),
	}
	limit := newConnLimit(ln, maxConns)
	accepted := make(chan struct{})
	s.listeners.Store(limit, accepted)
	g.Go(func() error {
		defer close(accepted)
		err := limit.serve(srv, secure)
		select {
		case <-s.draining:
		default:
			if !errors.Is(err, http.ErrServerClosed) {
				return fmt.Errorf("serve %s: %w", ln.Addr(), err)
			}
		}
		return nil
	})
	g.Go(func() error {
		select {
		case <-ctx.Done():
		case <-s.draining: // not Shutdown, which drops a request that is accepted and not read yet
			_ = limit.Close()
			srv.SetKeepAlivesEnabled(false)
			<-ctx.Done()
		}
		end, cancel := context.WithTimeout(context.WithoutCancel(ctx), s.shutdownTimeout)
		defer cancel()
		if err := srv.Shutdown(end); err != nil {
			srv.Close()
		}
		s.listeners.Delete(limit)
		return nil
	})
}

// Handler serves the requests that another manager forwards (path prefix ForwardPrefix): swarm routes, on the leader
// only. The caller has authenticated that manager.
func (s *Server) Handler() http.Handler { return http.HandlerFunc(s.serveForwarded) }
