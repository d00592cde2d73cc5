package manager

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/sync/errgroup"

	"github.com/meshswarm/meshswarm/agent/manager/discovery"
	"github.com/meshswarm/meshswarm/agent/manager/dispatch"
	"github.com/meshswarm/meshswarm/agent/rpc"
	"github.com/meshswarm/meshswarm/agent/site/cert"
	"github.com/meshswarm/meshswarm/agent/site/dnszone"
	"github.com/meshswarm/meshswarm/agent/volume/lease"
	"github.com/meshswarm/meshswarm/mesh/relay"
	"github.com/meshswarm/meshswarm/raft"
	"github.com/meshswarm/meshswarm/sched"
	"github.com/meshswarm/meshswarm/sched/sleep"
	"github.com/meshswarm/meshswarm/secrets"
	"github.com/meshswarm/meshswarm/state"
)

// Config is what a manager needs of its node.
type Config struct {
	NodeID string
	// Listen is where the control port is opened, Advertise where others reach it.
	Listen, Advertise netip.AddrPort
	// AddrLost reports whether this machine has lost the address at which nodes call it. It may be nil.
	AddrLost func() bool
	// Dir is raft's directory, sealed with Sealer.
	Dir             string
	Sealer          *secrets.Sealer
	ElectionTimeout time.Duration
	// Identity returns the node's certificate; Lock seals its key on disk with the swarm's unlock key, or unseals it.
	Identity func() *secrets.Identity
	Lock     func(secrets.Lock) error
	Client   *rpc.Client
	// Managers returns the control addresses to try.
	Managers func() []string
	// Follow is called while this manager leads, and its own node has no session with it (dispatch.Client.Follow). It
	// may be nil.
	Follow func(addr string, term uint64)
	// Forwarded serves API requests that other managers pass on to this one.
	Forwarded http.Handler
	// NewSwarm is the swarm that this node has created, while its first log entry is not written yet; otherwise nil.
	NewSwarm func() *NewSwarm
	// Joined records on disk that the node is a member of raft.
	Joined func() error
	// DialPeer connects to a node's mesh address.
	DialPeer func(ctx context.Context, to netip.AddrPort) (net.Conn, error)
	// DialACME connects to the CA of sites, and to their DNS provider.
	DialACME func(ctx context.Context, network, addr string) (net.Conn, error)
	// Loopback is set if the swarm has only loopback addresses, as a lab has, so that no public CA can reach it.
	Loopback bool
	// ExternalCA is called if the managers do not have the CA's key.
	ExternalCA ExternalCA
	// SecretDriver reads the values of secrets that a plugin has.
	SecretDriver dispatch.SecretDriver
	// ClusterVolumes attaches cluster volumes to nodes, while this manager leads.
	ClusterVolumes ClusterVolumes
	// Jobs is called once, by New. It may be nil.
	Jobs func(*Cluster) Jobs
	// Migrate converts the objects that earlier releases have stored (migrate.Swarm). It may be nil.
	Migrate  func(context.Context, *state.Store, state.Propose) error
	Logger   *slog.Logger
	Registry prometheus.Registerer

	// A swarm in one process replaces the network, the clock and the disk. All three are nil on a real machine.
	ListenControl func(addr string) (net.Listener, error) // instead of rpc.Listen
	LeaseClock    func() lease.Time                       // instead of lease.Now
	BeforeWrite   func()                                  // see raft.Config
}

// ClusterVolumes is the leader's part of cluster volumes (csi.Node).
type ClusterVolumes interface {
	// Lead creates volumes, and attaches them to the nodes whose tasks need them, until ctx ends. release has a node
	// unmount a volume, and returns the tasks that still use it.
	Lead(
		ctx context.Context, store *state.Store,
		propose state.Propose,
		release func(ctx context.Context, nodeID, volumeID string) (users []string, err error),
	) error
}

// Manager is what runs on a node with a manager's certificate: the control port, raft, and the leader's loops.
type Manager struct {
	Config
	store      *state.Store
	server     *rpc.Server
	relay      *relay.Server
	stream     *rpc.RaftStream
	raft       *raft.Raft
	authorizer *dispatch.Authorizer
	dispatcher *dispatch.Dispatcher
	leader     *sched.Leader
	announcer  *discovery.Announcer
	sites      *cert.Leader
	cluster    *Cluster
	jobs       *jobRunner
	term       atomic.Uint64 // the last one in which this manager has led
}

// New constructs a manager. Nothing runs yet.
func New(c Config) (*Manager, error) {
	if c.ListenControl == nil {
		c.ListenControl = rpc.Listen
	}
	if c.LeaseClock == nil {
		c.LeaseClock = lease.Now
	}
	m := &Manager{Config: c, store: state.New()}
	for _, step := range []func() error{m.buildRaft, m.buildLeader, m.buildRoutes} {
		if err := step(); err != nil {
			return nil, err
		}
	}

	var jobs Jobs
	if c.Jobs != nil {
		jobs = c.Jobs(m.cluster)
	}
	m.jobs = newJobRunner(jobs)
	return m, nil
}

// buildRaft constructs the control port, and raft on top of it.
func (m *Manager) buildRaft() (err error) {
	if m.relay, err = relay.NewServer(m.Registry); err != nil {
		return err
	}
	m.server, err = rpc.NewServer(rpc.ServerConfig{
		Identity: m.Identity,
		Allowed:  func(p secrets.Peer, a rpc.Access) error { return m.authorizer.Allowed(p, a) },
		Relay:    m.relay.Serve,
		Managers: func() []string { return m.cluster.Addrs() },
		Level:    func() int { return m.store.View().Level() },
		Logger:   m.Logger,
		Registry: m.Registry,
	})
	if err != nil {
		return err
	}
	m.authorizer = dispatch.NewAuthorizer(m.store, m.server.Cut, m.Logger)
	m.stream = m.server.RaftStream(m.Advertise.String(), m.Client)
	m.raft, err = raft.New(raft.Config{
		HeartbeatTimeout: m.ElectionTimeout,
		ElectionTimeout:  m.ElectionTimeout,
		NodeID:           m.NodeID,
		Addr:             m.Advertise.String(),
		Dir:              m.Dir,
		Store:            m.store,
		Stream:           m.stream,
		Locate:           func(id string) string { return m.cluster.locate(id) },
		Sealer:           m.Sealer,
		BeforeWrite:      m.BeforeWrite,
		Bootstrap:        m.NewSwarm() != nil,
		Logger:           m.Logger,
		Registry:         m.Registry,
	})
	return err
}

// buildLeader constructs what runs while this manager leads, and the view of the swarm for all others.
func (m *Manager) buildLeader() (err error) {
	m.dispatcher, err = dispatch.New(dispatch.Config{
		NodeID:        m.NodeID,
		Store:         m.store,
		Proposer:      m.raft,
		Leader:        func() string { _, addr := m.raft.Leader(); return addr },
		Term:          m.term.Load,
		Alive:         m.isAlive,
		Acknowledges:  m.server.Acknowledges,
		Retransmitted: m.server.Retransmitted,
		AddrLost:      m.AddrLost,
		SecretDriver:  m.SecretDriver,
		Logger:        m.Logger,
		Registry:      m.Registry,
	})
	if err != nil {
		return err
	}
	m.cluster = &Cluster{nodeID: m.NodeID, store: m.store, raft: m.raft, nodes: m.dispatcher, log: m.Logger}
	m.leader, err = sched.New(sched.Config{
		Store:    m.store,
		Proposer: m.raft,
		Logger:   m.Logger,
		Registry: m.Registry,

		HasSession: m.dispatcher.HasSession,
	})
	if err != nil {
		return err
	}
	var dialDNS func(context.Context, string, string) (net.Conn, error)
	if !m.Loopback { // no public name leads to a lab
		dialDNS = new(net.Dialer).DialContext
	}
	m.sites = cert.NewLeader(cert.LeaderConfig{
		Store:    m.store,
		Propose:  m.raft.Propose,
		Dial:     m.DialACME,
		DialDNS:  dialDNS,
		Loopback: m.Loopback,
		Logger:   m.Logger,
	})
	m.announcer = &discovery.Announcer{
		NodeID:     m.NodeID,
		Store:      m.store,
		Term:       m.term.Load,
		HasSession: m.dispatcher.HasSession,
		Managers:   m.cluster.Addrs,
		Dial:       m.DialPeer,
		Logger:     m.Logger,
	}
	if m.Follow != nil {
		m.announcer.TellSelf = func() { m.Follow(m.Advertise.String(), m.term.Load()) }
	}
	return nil
}

// isAlive reports whether a node answers this leader's announcements, or its heartbeats in Raft.
func (m *Manager) isAlive(nodeID string) bool {
	answersRaft := func(x state.Member) bool { return x.ID == nodeID && !x.Silent }
	return m.announcer.Answered(nodeID) || slices.ContainsFunc(m.raft.Members(), answersRaft)
}

// buildRoutes registers what the control port serves.
func (m *Manager) buildRoutes() error {
	m.dispatcher.Register(m.server)
	joiner, err := dispatch.NewJoiner(dispatch.JoinerConfig{
		Store:      m.store,
		Proposer:   m.raft,
		Logger:     m.Logger,
		Leader:     func() (string, bool) { _, addr := m.raft.Leader(); return addr, m.raft.IsLeader() },
		ExternalCA: m.ExternalCA,
	})
	if err != nil {
		return err
	}
	joiner.Register(m.server)
	m.server.Handle(rpc.PathSiteKeys, m.sites)
	m.cluster.routes(m.server, m.Forwarded)
	return nil
}

// Cluster implements Instance.
func (m *Manager) Cluster() *Cluster { return m.cluster }

// Run implements Instance: it serves the control port, takes part in raft, and runs the jobs. When outer ends,
// leadership is transferred before anything but the jobs stops.
func (m *Manager) Run(outer context.Context, up func()) error {
	ln, err := m.ListenControl(m.Listen.String())
	if err != nil {
		return err
	}

	jobsCtx, stopJobs := context.WithCancel(outer)
	defer m.jobs.running.Wait()
	defer stopJobs()
	m.jobs.start(jobsCtx, m.raft.Ready())

	inner, end := context.WithCancel(context.WithoutCancel(outer))
	defer end()
	g, ctx := errgroup.WithContext(inner)
	g.Go(func() error {
		select {
		case <-ctx.Done():
		case <-outer.Done():
			if err := m.cluster.StepDown(ctx); err != nil {
				m.Logger.Warn("stop the manager", "err", err)
			}
			end()
		}
		return nil
	})
	g.Go(func() error { return m.serve(ctx, ln) })
	g.Go(func() error { return m.raft.Run(ctx) })
	g.Go(func() error {
		lead := func(ctx context.Context, term uint64) error { return m.leadTerm(ctx, jobsCtx, term) }
		if err := m.raft.Lead(ctx, lead); !errors.Is(err, raft.ErrStopped) {
			return err
		}
		return nil
	})
	g.Go(func() error { return m.joinRaft(ctx, up) })
	g.Go(func() error { return m.authorizer.Run(ctx) })
	g.Go(func() error { return m.keepAutolock(ctx) })
	return g.Wait()
}

// serve opens the control port once the store has been loaded from disk. Before that, this node cannot know which
// managers were demoted: after a forced new cluster, an old leader's log would get in.
func (m *Manager) serve(ctx context.Context, ln net.Listener) error {
	select {
	case <-m.raft.Ready():
		return m.server.Run(ctx, ln)
	case <-ctx.Done():
		return ln.Close()
	}
}

// joinRaft makes this manager a member of raft, unless it created the swarm, and keeps it one.
func (m *Manager) joinRaft(ctx context.Context, up func()) error {
	select {
	case <-m.raft.Ready():
	case <-ctx.Done():
		return nil
	}
	up()
	addr := m.Advertise.String()
	if m.NewSwarm() == nil {
		if err := m.cluster.joinRaft(ctx, m.Client, m.Managers, addr); err != nil || ctx.Err() != nil {
			return err
		}
		if err := m.Joined(); err != nil {
			return err
		}
	}
	return m.cluster.keepInRaft(ctx, m.Client, m.Managers, addr)
}

// leadTerm runs the leader's loops until ctx ends, for one term. An error from any of them ends the leadership. The
// leader's jobs also end with jobsCtx.
func (m *Manager) leadTerm(ctx, jobsCtx context.Context, term uint64) error {
	m.term.Store(term)
	if m.store.View().Cluster() == nil {
		if err := m.createCluster(ctx); err != nil {
			return err
		}
	}
	if err := m.migrate(ctx); err != nil {
		return err
	}

	m.relay.SetLeading(true)
	defer m.relay.SetLeading(false)
	g, ctx := errgroup.WithContext(ctx)
	context.AfterFunc(ctx, m.jobs.lead(jobsCtx))
	for _, loop := range []func(context.Context) error{
		m.leader.Run,
		m.leader.RunRotations,
		m.dispatcher.Run,
		sleep.Keeper{Store: m.store, Propose: m.raft.Propose, Nodes: m.dispatcher, Logger: m.Logger}.Run,
		m.cluster.keepRoles,
		m.cluster.keepLevel,
		func(ctx context.Context) error { return m.cluster.leases.lead(ctx, m.LeaseClock) },
		m.announcer.Run,
		m.sites.Run,
		dnszone.Keeper{
			Store:   m.store,
			Propose: m.raft.Propose,
			Verify:  m.raft.Verify,
			Dial:    m.DialACME,
			Logger:  m.Logger,
		}.Run,
		func(ctx context.Context) error {
			return m.ClusterVolumes.Lead(ctx, m.store, m.raft.Propose, m.cluster.releaseVolume)
		},
	} {
		g.Go(func() error { return loop(ctx) })
	}
	return g.Wait()
}

// migrate converts old objects. One that cannot be written does not keep the swarm from having a leader, unless it is
// the swarm's own.
func (m *Manager) migrate(ctx context.Context) error {
	if m.Migrate == nil {
		return nil
	}

	err := m.Migrate(ctx, m.store, m.raft.Propose)
	switch {
	case err == nil:
	case m.store.View().AwaitsMigration():
		return fmt.Errorf("convert the swarm that an earlier release has stored: %w", err)
	case ctx.Err() == nil:
		m.Logger.Error("convert what an earlier release has stored; the next leader tries again", "err", err)
	}
	return nil
}

// createCluster writes the swarm's first log entry, and only then makes this node a member on disk: a start that ends
// before that leaves nothing to resume.
func (m *Manager) createCluster(ctx context.Context) error {
	first := m.NewSwarm()
	if first == nil {
		return errors.New("the cluster's state is empty, and this node did not create the swarm")
	}
	batch, err := first.Batch(time.Now())
	if err != nil {
		return err
	}
	if _, err := m.raft.Propose(ctx, batch); err != nil {
		return fmt.Errorf("create the swarm: %w", err)
	}
	return m.Joined()
}
