package apiserver

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"os"
	"sync"
	"time"

	dockerapi "github.com/docker/docker/api"
	"github.com/docker/docker/api/server/middleware"
	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/registry"
	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/client"
	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/sync/errgroup"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/backup/keeper"
	"github.com/meshswarm/meshswarm/agent/logs"
	"github.com/meshswarm/meshswarm/agent/manager/access"
	"github.com/meshswarm/meshswarm/agent/manager/control"
	"github.com/meshswarm/meshswarm/agent/manager/swarmevents"
	"github.com/meshswarm/meshswarm/agent/node/diskspace"
	"github.com/meshswarm/meshswarm/agent/node/handover"
	"github.com/meshswarm/meshswarm/agent/node/listen"
	"github.com/meshswarm/meshswarm/agent/node/uploadcache"
	"github.com/meshswarm/meshswarm/agent/snapshot"
	"github.com/meshswarm/meshswarm/state"
)

// Versions of the Docker Engine API that the socket speaks.
const (
	MaxVersion = dockerapi.DefaultVersion
	MinVersion = dockerapi.MinSupportedAPIVersion
)

// Config configures a Server. Socket, Node and Engine must be set.
type Config struct {
	// Socket is the path of the unix socket.
	Socket string
	// Listener replaces both Socket and TCP, in a swarm that runs in one process.
	Listener net.Listener
	// TCP is an additional address for the API.
	TCP  listen.TCP
	Node control.LocalNode
	// Engine is the client of the node's container engine. Only its address and dialer are used.
	Engine *client.Client
	// StackBuilder builds for deployers. If it is nil, they cannot build.
	StackBuilder StackBuilder
	// Member returns the node as a member of its swarm, false while it is none.
	Member func() (Member, bool)
	// NewToken creates a join token for the CA with this certificate (PEM). If it is nil, tokens cannot be rotated.
	NewToken func(rootCertPEM []byte) (string, error)
	// NewSpec returns the default spec of a new swarm.
	NewSpec func() swarm.Spec
	// NewUnlockKey creates a key that seals the managers' data (SWMKEY-1-…). If it is nil, managers cannot be locked.
	NewUnlockKey func() (string, error)
	// Usage measures the container of a process on this machine (executor.CgroupStats) where the engine does not. If it
	// is nil, only the engine measures.
	Usage func(pid int) (*container.StatsResponse, error)
	// Upgrader replaces the node's program. If it is nil, this is not supported.
	Upgrader Upgrader
	// Sockets provides the listeners, and may keep them for the next agent. It may be nil.
	Sockets *handover.Sockets
	// DataDir is the node's data directory, which `meshswarm doctor` shows. The audit log is in it.
	DataDir string
	// StartError returns Machine.StartError; it may be nil.
	StartError func() string
	// Doctor runs the checks of `meshswarm doctor` on this machine. If it is nil, this is not supported.
	Doctor func(context.Context) ([]api.Finding, error)
	// LogFile is the node's log.
	LogFile string
	// Version is meshswarm's own.
	Version string
	// Now is the clock for the times in proposals; nil means time.Now.
	Now func() time.Time

	Logger   *slog.Logger
	Registry prometheus.Registerer
}

// Member is what a node can do only as a member of a swarm. A nil field means that its feature is not supported. All
// fields are nil while the node is in no swarm.
type Member struct {
	// Forward sends a request to another manager: https://<control address>/v1/api/… with this node's certificate.
	Forward http.RoundTripper
	// IsOldManager reports whether the manager at a control address is too old to vote together with this one.
	IsOldManager func(addr string) bool
	Authority    control.Authority
	Attacher     Attacher
	Dialer       Dialer
	// DescribeImage returns which image a name means in the swarm, for images that no registry has
	// (imagecopy.Exchange).
	DescribeImage func(ctx context.Context, name string) (registry.DistributionInspect, error)
	// ProvideImage makes a tag in the node's engine mean what it means in the swarm (imagecopy.Exchange).
	ProvideImage func(ctx context.Context, tag string) error
	// AskRegistry resolves images in place of the engine: Podman asks no registry, and Docker downloads each manifest,
	// which counts as a pull, and does not tell the cause of an error. It is nil with the built-in engine.
	AskRegistry AskRegistry
	// Backup writes the state in a view to w, sealed as the request's body says.
	Backup func(v state.View, how []byte, w io.Writer) error
	// Stats returns what this node's manager has measured, nil while it starts.
	Stats func() StatsSource
	// VolumeArchive answers api.RouteNodeExport and RouteNodeImport.
	VolumeArchive func(ctx context.Context, w http.ResponseWriter, r *http.Request) error
	// Verifier answers api.RouteVerifyBackups, and Rehearse api.RouteNodeRehearse.
	Verifier *keeper.Verifier
	Rehearse func(ctx context.Context, w http.ResponseWriter, r *http.Request) error
	// Check answers api.RouteNodeCheck.
	Check func(context.Context, state.NodeCheck) (state.NodeFindings, error)
	// Space measures and frees the node's disks.
	Space *diskspace.Keeper
	// Uploads has the bases for deltas.
	Uploads *uploadcache.Cache
	// Volumes guards the volumes of the node's engine against Docker's routes.
	Volumes Volumes
	// ProjectFiles writes the archive that a project's secret stands for (executor.Executor.ProjectFiles).
	ProjectFiles func(ctx context.Context, secret []byte, wanted func(string) bool, w io.Writer) error
	// Logs searches the logs on this node.
	Logs func(context.Context, logs.Query, *logs.Writer) error
	// Refusals returns what this node has refused to the tasks of a service, by its ID.
	Refusals func(serviceID string) []api.RefusedDestination
	// Snapshots returns the repository of a volume set on this node or another.
	Snapshots func(node, set string) (snapshot.Source, error)
	// Resolve returns the tasks behind a name or an address in a network, and whether the network knows it.
	Resolve func(v state.View, networkID, host string) ([]api.Target, bool)
	// DialAddr connects to an address of one of this node's tasks, from its network's gateway.
	DialAddr func(context.Context, netip.AddrPort) (net.Conn, error)
	// Overlaps returns Machine.Overlaps.
	Overlaps func() []api.Overlap
	// LongestGrace returns Machine.LongestGrace.
	LongestGrace func() time.Duration
	// TestWebhook sends a webhook a message.
	TestWebhook func(context.Context, state.View, state.Webhook) error
}

// Server serves a node's socket.
type Server struct {
	cfg         Config
	log         *slog.Logger
	backend     *control.Backend
	engine      *engine
	routes      []route
	versions    *middleware.VersionMiddleware
	metrics     *metrics
	eventBuffer *swarmevents.Buffer
	containers  *containerServer
	origins     *imageOrigins
	leader      *forwarder
	servers     *listen.Servers
	audit       access.AuditLog
	active      sync.WaitGroup
	// listening is closed when the socket takes connections.
	listening chan struct{}
	bodies    bodyRoom
	// deployerRoutes are the routes that deployers may use.
	deployerRoutes []deployerRoute
	nodeHandlers   map[*api.Route]nodeHandler
}

// New checks the configuration. It does not open anything.
func New(cfg Config) (*Server, error) {
	switch {
	case cfg.Socket == "" && cfg.Listener == nil:
		return nil, errors.New("api: no socket path")
	case cfg.Node == nil:
		return nil, errors.New("api: no Node")
	case cfg.Engine == nil:
		return nil, errors.New("api: no engine client")
	}
	if cfg.Member == nil {
		cfg.Member = func() (Member, bool) { return Member{}, true }
	}
	if cfg.Now == nil {
		cfg.Now = time.Now
	}
	if cfg.NewSpec == nil {
		cfg.NewSpec = func() swarm.Spec { return swarm.Spec{} }
	}
	cfg.Logger = cmp.Or(cfg.Logger, slog.New(slog.DiscardHandler))
	cfg.Version = cmp.Or(cfg.Version, "0.0.0")
	vm, err := middleware.NewVersionMiddleware(cfg.Version, MaxVersion, MinVersion)
	if err != nil {
		return nil, fmt.Errorf("api: %w", err)
	}
	m, err := newMetrics(cfg.Registry)
	if err != nil {
		return nil, fmt.Errorf("api: register metrics: %w", err)
	}
	log := cfg.Logger.With("component", "api")
	s := &Server{
		cfg:       cfg,
		log:       log,
		versions:  vm,
		metrics:   m,
		engine:    newEngine(cfg.Engine, log),
		servers:   listen.NewServers(cfg.Sockets, log),
		listening: make(chan struct{}),
		bodies:    newBodyRoom(),
	}
	s.backend = &control.Backend{
		Node:         cfg.Node,
		Now:          cfg.Now,
		HasNetwork:   s.engine.hasNetwork,
		ResolveImage: s.resolveImage, ResolveInStacks: s.resolveInStacks,
		NewSpec:      cfg.NewSpec,
		NewToken:     cfg.NewToken,
		NewUnlockKey: cfg.NewUnlockKey,
		Authority:    func() control.Authority { m, _ := cfg.Member(); return m.Authority },
		TestWebhook:  cfg.testWebhook,
		AskRefusals:  s.askRefusals,
		Submitted:    make(chan struct{}, 1),
	}
	s.leader = &forwarder{node: cfg.Node, backend: s.backend, member: cfg.Member, metrics: m, log: log,
		wait: leaderWait}
	s.eventBuffer = swarmevents.NewBuffer(s.managerStore, cfg.Now())
	s.containers = &containerServer{
		node:          cfg.Node,
		member:        cfg.Member,
		measure:       cfg.Usage,
		backend:       s.backend,
		engine:        s.engine,
		log:           log,
		publish:       s.eventBuffer.Publish,
		connections:   &connections{dir: cfg.DataDir, log: log, changing: make(chan struct{}, 1)},
		restartsUntil: time.Now().Add(restartsTimeout),
	}
	s.origins = &imageOrigins{Server: s, resolved: map[string]state.Image{}}
	s.audit.Dir = cfg.DataDir
	if s.audit.Dir != "" {
		control.AuditDeploys(s.backend, s.appendAudit)
	}
	s.nodeHandlers = s.allNodeHandlers()
	s.routes = append(s.dockerRoutes(), s.ownRoutes()...)
	s.deployerRoutes = s.allDeployerRoutes()
	return s, nil
}

// Listening is closed when the socket accepts connections.
func (s *Server) Listening() <-chan struct{} { return s.listening }

// LeaderJobs returns the loops that finish what requests have stored: deploys, the removal of volumes, and the
// renewal of tasks' certificates. The caller runs them while this node leads (manager.Jobs).
func (s *Server) LeaderJobs() []func(context.Context) {
	return []func(context.Context){
		func(ctx context.Context) { s.backend.RunDeploys(ctx, s.log) },
		func(ctx context.Context) { s.backend.RunDiscards(ctx, s.log) },
		func(ctx context.Context) { s.backend.RunRenewals(ctx, s.log) },
	}
}

// Run serves the socket until ctx ends, and can be called once. Streams end with ctx; other requests in progress get a
// few seconds to finish.
func (s *Server) Run(ctx context.Context) error {
	defer s.engine.close()
	g, gctx := errgroup.WithContext(ctx)
	handler := http.HandlerFunc(s.serveSocket)
	if s.cfg.Listener != nil {
		s.servers.Serve(gctx, g, s.cfg.Listener, handler, nil)
	} else if err := s.servers.ServeAPI(gctx, g, s.cfg.Socket, s.cfg.TCP, handler); err != nil {
		return err
	}
	close(s.listening)
	defer func() {
		if !s.cfg.Sockets.Shared("unix", s.cfg.Socket) {
			_ = os.Remove(s.cfg.Socket)
		}
	}()
	g.Go(func() error {
		s.eventBuffer.Run(gctx)
		return nil
	})
	g.Go(func() error {
		s.origins.run(gctx)
		return nil
	})
	g.Go(func() error {
		s.containers.keepJoined(gctx)
		return nil
	})
	g.Go(func() error {
		(&usersServer{Server: s, conns: &connsByUser{}, largeBody: make(chan struct{}, 1)}).run(gctx)
		return nil
	})
	err := g.Wait()
	s.active.Wait() // http.Server does not wait for hijacked streams
	if ctx.Err() != nil {
		return nil
	}
	return err
}

// Drain leaves new connections to the next agent, and returns when the open ones have ended, or ctx has. It can be
// called once.
func (s *Server) Drain(ctx context.Context) { s.servers.Drain(ctx) }

// Handler serves the requests that another manager forwards (path prefix ForwardPrefix): swarm routes, on the leader
// only. The caller has authenticated that manager.
func (s *Server) Handler() http.Handler { return http.HandlerFunc(s.serveForwarded) }
