package swarmtest

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/meshswarm/meshswarm/agent/manager"
	"github.com/meshswarm/meshswarm/agent/node/datadir"
	"github.com/meshswarm/meshswarm/agent/node/stats"
	"github.com/meshswarm/meshswarm/agent/rpc/meshport"
	"github.com/meshswarm/meshswarm/raft"
	"github.com/meshswarm/meshswarm/secrets"
	"github.com/meshswarm/meshswarm/state"
)

// newSupervisor constructs what runs the node's manager, and restarts it after its disk has stalled. ctx ends when the
// agent is killed.
func (a *agent) newSupervisor(ctx context.Context) *manager.Supervisor {
	return manager.NewSupervisor(manager.SupervisorConfig{
		Enabled: a.identity().Role() == secrets.RoleManager,
		New:     func(prometheus.Registerer) (manager.Instance, error) { return a.newManager(ctx) },
		Damage:  func() *raft.StorageError { return nil },
		Recover: func(ctx context.Context, _ *raft.StorageError) error { return a.node.Disk.pass(ctx) },
		Logger:  a.log,
	})
}

func (a *agent) newManager(ctx context.Context) (manager.Instance, error) {
	n := a.node
	m, err := manager.New(manager.Config{
		NodeID:    n.ID,
		Listen:    n.addr(controlPort),
		Advertise: n.addr(controlPort),
		Dir:       a.settings.Path(datadir.Raft),
		Sealer:    a.seal,
		Identity:  a.identity,
		Lock:      func(secrets.Lock) error { return nil },
		Client:    a.client,
		Managers:  a.managers,
		Follow:    a.session.Follow,
		Forwarded: a.api.Handler(),
		NewSwarm:  n.newSwarm.Load,
		Joined: func() error {
			n.newSwarm.Store(nil)
			return nil
		},
		DialPeer:       a.sockets.dial,
		DialACME:       a.sockets.dialTCP,
		Loopback:       true,
		ClusterVolumes: noPlugins{},
		Jobs:           a.jobs,
		Logger:         a.log,
		ListenControl:  func(string) (net.Listener, error) { return a.sockets.listen(controlPort) },
		LeaseClock:     a.uptime,
		BeforeWrite: func() {
			for errors.Is(n.Disk.pass(ctx), errCut) {
				<-time.After(time.Second)
			}
		},
	})
	return observedManager{m, n.swarm.observer}, err
}

// jobs implements manager.Config.Jobs.
func (a *agent) jobs(cluster *manager.Cluster) manager.Jobs {
	return manager.Jobs{
		Always: []manager.Job{func(ctx context.Context) { a.collect(ctx, cluster) }},
		Leading: append(a.api.LeaderJobs(),
			a.newKeeper(cluster).Run,
			func(ctx context.Context) { a.verifier.Run(ctx, cluster) },
		),
	}
}

// observedManager shows a manager's commits to the swarm's observer, from the first that it loads.
type observedManager struct {
	*manager.Manager
	observer *observer
}

func (m observedManager) Run(ctx context.Context, up func()) error {
	var following sync.WaitGroup
	defer following.Wait()
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	following.Go(func() { _ = m.Cluster().Store().Follow(ctx, func(state.View) {}, m.observer.see) })
	return m.Manager.Run(ctx, up)
}

func (a *agent) collect(ctx context.Context, cluster *manager.Cluster) {
	collector := stats.NewCollector(stats.CollectorConfig{
		Store: cluster.Store(),
		HasLeader: func() bool {
			id, _ := cluster.Leader()
			return id != ""
		},
		Report: a.fetchReport,
		Logger: a.log,
	})
	a.collector.Store(collector)
	defer a.collector.Store(nil)
	collector.Run(ctx)
}

func (a *agent) fetchReport(ctx context.Context, nodeID string) (*stats.Report, error) {
	addr := a.assignments.Get().Nodes[nodeID].Mesh.Addr
	return stats.Fetch(ctx, meshport.ByAddr(a.sockets.dial), netip.AddrPortFrom(addr, meshport.TaskProxy).String())
}

// noPlugins implements manager.ClusterVolumes for a swarm without CSI plugins.
type noPlugins struct{}

func (noPlugins) Lead(
	context.Context, *state.Store, state.Propose,
	func(context.Context, string, string) ([]string, error),
) error {
	return nil
}
