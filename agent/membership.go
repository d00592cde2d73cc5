package agent

import (
	"context"
	"fmt"
	"net/http"
	"net/netip"

	"github.com/docker/docker/client"

	"github.com/meshswarm/meshswarm/agent/apiserver"
	"github.com/meshswarm/meshswarm/agent/backup/scratch"
	"github.com/meshswarm/meshswarm/agent/logs/logstore"
	"github.com/meshswarm/meshswarm/agent/logs/tasklog"
	"github.com/meshswarm/meshswarm/agent/manager"
	"github.com/meshswarm/meshswarm/agent/manager/dispatch"
	"github.com/meshswarm/meshswarm/agent/manager/notify"
	"github.com/meshswarm/meshswarm/agent/node/config"
	"github.com/meshswarm/meshswarm/agent/node/datadir"
	"github.com/meshswarm/meshswarm/agent/node/dataplane"
	"github.com/meshswarm/meshswarm/agent/node/diskspace"
	"github.com/meshswarm/meshswarm/agent/node/facts"
	"github.com/meshswarm/meshswarm/agent/node/handover"
	"github.com/meshswarm/meshswarm/agent/node/imageupkeep"
	"github.com/meshswarm/meshswarm/agent/node/leave"
	"github.com/meshswarm/meshswarm/agent/node/orphans"
	"github.com/meshswarm/meshswarm/agent/node/stats"
	"github.com/meshswarm/meshswarm/agent/node/uploadcache"
	"github.com/meshswarm/meshswarm/agent/rpc"
	"github.com/meshswarm/meshswarm/agent/site/cert"
	"github.com/meshswarm/meshswarm/agent/site/requestlog"
	"github.com/meshswarm/meshswarm/agent/volume"
	"github.com/meshswarm/meshswarm/agent/volume/csi"
	"github.com/meshswarm/meshswarm/agent/volume/disk"
	"github.com/meshswarm/meshswarm/agent/worker"
	"github.com/meshswarm/meshswarm/agent/worker/directories"
	"github.com/meshswarm/meshswarm/agent/worker/executor"
	"github.com/meshswarm/meshswarm/agent/worker/imagecopy"
	"github.com/meshswarm/meshswarm/secrets"
)

// process is what a membership gets from the node's process, which outlives it.
type process struct {
	engine *client.Client
	// builtin is the engine that runs in this process; nil if the node uses another.
	builtin *builtin
	// stackBuilder builds for deployers.
	stackBuilder *stackBuilder
	// sockets are the listeners. takeover is nil unless this agent replaces another.
	sockets  *handover.Sockets
	takeover *takeover
	// forwarded serves the API's requests that other managers pass on, and taskProxy those that come through the mesh.
	forwarded, taskProxy http.Handler
	// apiJobs are the API's loops that run while this node leads.
	apiJobs []manager.Job
	// readSwarm reads the swarm's state, in which the leader looks for problems to send notifications about.
	readSwarm notify.Reader
}

// membership constructs and runs the parts of a node that is a member of a swarm, and has no other job. Each part is
// constructed whole, after those that it needs. Where two parts need each other, the earlier one calls the later one
// through a function literal: nothing is called before all of them exist.
type membership struct {
	process
	nodeID   string
	settings config.Settings
	member   *member
	identity *currentIdentity
	seal     *secrets.Sealer // the node's storage key
	logStore *logstore.Store

	// The network: membership_network.go.
	dialer      *managerDialer
	requests    *requestlog.Recorder
	client      *rpc.Client
	askRegistry apiserver.AskRegistry
	siteKeys    *cert.Keyring
	plane       *dataplane.Plane
	assignments *dataplane.Assignments // the plane's
	managers    *managerAddrs

	// Tasks and volumes: membership_worker.go, membership_volumes.go.
	images         *imagecopy.Exchange
	imageUpkeep    *imageupkeep.Upkeep
	space          *diskspace.Keeper
	uploads        *uploadcache.Cache
	clusterVolumes *csi.Node
	executor       *executor.Executor
	disk           *disk.Disk
	volumes        *volume.Node
	ledger         *volume.Ledger
	directories    *directories.Record
	scratch        *scratch.Starter
	orphans        *orphans.Orphans
	worker         *worker.Worker
	taskLogs       *tasklog.Collector

	// The node and its leader.
	authority authority
	renewer   *certRenewer
	facts     *facts.Facts
	session   *leaderSession
	address   *addrWatcher
	last      *lastAssignments
	sampler   *stats.Sampler
	load      *stats.LoadMeter

	// What answers the API.
	status     *statusReporter
	leaver     *leave.Leaver
	nodes      meshDialer
	containers *containerAttacher

	// On managers: membership_manager.go.
	supervisor *manager.Supervisor
	recovery   *raftRecovery
	jobs       *managerJobs
}

// build constructs the parts of a membership. Nothing runs yet, nothing is open.
func build(p process, s config.Settings, self *member, end func(error)) (*membership, error) {
	seal, err := secrets.NewSealer(self.identity.StorageKeys()...)
	if err != nil {
		return nil, fmt.Errorf("the node's storage key: %w", err)
	}
	m := &membership{process: p, settings: s, member: self, seal: seal, nodeID: self.identity.NodeID()}
	m.logStore = logstore.New(logstore.Config{
		Dir: s.Path(datadir.Logs), Size: s.KeepLogsSize, Age: s.KeepLogsFor, Logger: s.Logger,
	})
	m.supervisor = m.newSupervisor()
	m.identity = newCurrentIdentity(self.identity, s.Path(datadir.Certs), seal, m.supervisor,
		func() { m.session.Reconnect() })
	steps := []func() error{
		m.buildClient, m.buildNetwork, m.buildRenewer, m.buildExecutor, m.buildWorker, m.buildSession,
		m.registerMetrics,
	}
	for _, step := range steps {
		if err := step(); err != nil {
			return nil, err
		}
	}
	m.recovery = m.newRecovery()
	m.buildBackend(end)
	meter := nodeMeter{m.nodeID, s.DataDir, m.plane, m.worker, m.facts, m.logStore, m.status, s.ShutdownRisk}
	m.sampler = meter.newSampler(m.builtin != nil)
	m.buildManagerJobs()
	m.last = &lastAssignments{assignments: m.assignments}
	m.last.load(s, seal, m.nodeID, p.takeover != nil)
	return m, nil
}

// buildRenewer constructs what renews the node's certificate.
func (m *membership) buildRenewer() (err error) {
	m.authority = authority{identity: m.identity, cluster: m.supervisor.Cluster, log: m.settings.Logger}
	m.renewer = &certRenewer{identity: m.identity, rekeyer: m.plane.Rekeyer}
	m.renewer.Renewer, err = dispatch.NewRenewer(dispatch.RenewerConfig{
		RPC:      m.client,
		Managers: m.managers.all,
		Identity: m.identity.get,
		Replace:  m.renewer.renewed,
		Self:     m.authority.signSelf,
		Logger:   m.settings.Logger,
	})
	return err
}

// buildSession constructs the session with the leader, and what the node reports in it.
func (m *membership) buildSession() (err error) {
	present, next := m.plane.Keys.Public()
	m.facts = facts.New(facts.Config{
		Settings:   m.settings,
		Level:      m.takeover.level,
		SwarmLevel: m.member.level,
		Engine:     reportedEngine{m.executor, m.ledger},
		StartError: m.builtin.startError,
		HasSets:    func() bool { return m.volumes.HasSets() },
		Measure: func(ctx context.Context, path string, limit int64) (int64, error) {
			if err := m.volumes.CheckPath(ctx, path); err != nil {
				return 0, err
			}
			return m.disk.Measure(ctx, path, limit)
		},
		MeshKey:     present,
		NextMeshKey: next,
		Trusts:      func() []string { return m.identity.get().Trusts() },
		Changed:     func() { m.session.Refresh() },
	})
	m.session = &leaderSession{
		settings:    m.settings,
		member:      m.member,
		identity:    m.identity,
		renew:       m.renewer.Renew,
		assignments: m.assignments,
		relays:      m.plane.Relays,
		siteKeys:    m.siteKeys,
		worker:      m.worker,
		executor:    m.executor,
		supervisor:  m.supervisor,
		removed:     make(chan struct{}),
	}
	m.address = &addrWatcher{
		settings:  m.settings,
		connected: m.session.connected.Load,
		unreached: m.plane.Mesh.Unreached,
		moved:     func(now netip.AddrPort) { m.facts.SetAddr(now); m.supervisor.Restart() },
	}
	m.load = newLoadMeter(m.worker, m.assignments, m.builtin != nil)
	m.session.Client, err = dispatch.NewClient(dispatch.ClientConfig{
		RPC:      m.client,
		Managers: m.managers.all,
		Facts:    m.facts.Get,
		Handler: sessionHandler{
			m.assignments, m.executor, m.executor, m.ledger, m.volumes, m.clusterVolumes, m.disk,
		},
		Usage:     m.assignments.Gates,
		Load:      m.load,
		Renew:     m.renewer.Renew,
		Trust:     m.session.trust,
		Connected: m.session.setConnected,
		Logger:    m.settings.Logger,
		Level:     m.setLevel,
		Watch:     m.facts.WatchSources,
	})
	return err
}

// setLevel takes the swarm's level, on which the node's report of its paths depends.
func (m *membership) setLevel(level int) {
	m.session.setLevel(level)
	m.facts.VolumesChanged()
	m.facts.Changed()
}

// buildBackend constructs what answers the API for this membership.
func (m *membership) buildBackend(end func(error)) {
	m.leaver = &leave.Leaver{
		Settings:    m.settings,
		Assignments: m.assignments,
		Worker:      m.worker,
		Executor:    m.executor,
		Volumes:     m.clusterVolumes,
		Sets:        m.volumes,
		InEffect:    m.session.WaitForIndex,
		Client:      m.client,
		Connected:   m.session.connected.Load,
		Ping: func(ctx context.Context) error {
			_, err := m.engine.Ping(ctx)
			return err
		},
		Disconnect:      m.executor.Disconnect,
		AnnounceLeaving: m.facts.Leave,
		End:             end,
		Cluster:         m.supervisor.Cluster,
	}
	if m.builtin != nil {
		m.leaver.StopByHand = func(ctx context.Context) error { return stopByHand(ctx, m.engine) }
	}
	m.nodes = meshDialer{m.nodeID, m.settings.Path(datadir.Sandboxes), m.plane, m.executor}
	m.containers = &containerAttacher{
		swarmID:  m.member.identity.SwarmID(),
		nodeID:   m.nodeID,
		leader:   m.managers.leader,
		await:    m.worker.Await,
		executor: m.executor,
	}
	m.status = &statusReporter{
		settings:    m.settings,
		member:      m.member,
		identity:    m.identity,
		assignments: m.assignments,
		facts:       m.facts,
		dialer:      m.dialer,
		session:     m.session,
		supervisor:  m.supervisor,
		leaver:      m.leaver,
	}
}
