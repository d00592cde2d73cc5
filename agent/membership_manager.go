package agent

import (
	"context"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/net/http/httpproxy"

	"github.com/meshswarm/meshswarm/agent/backup/keeper"
	"github.com/meshswarm/meshswarm/agent/manager"
	"github.com/meshswarm/meshswarm/agent/manager/notify"
	"github.com/meshswarm/meshswarm/agent/migrate"
	"github.com/meshswarm/meshswarm/agent/node/config"
	"github.com/meshswarm/meshswarm/agent/node/datadir"
	"github.com/meshswarm/meshswarm/raft"
	"github.com/meshswarm/meshswarm/secrets"
	"github.com/meshswarm/meshswarm/secrets/cfssl"
	"github.com/meshswarm/meshswarm/secrets/secretdriver"
)

// newSupervisor constructs what runs a manager while this node is one.
func (m *membership) newSupervisor() *manager.Supervisor {
	return manager.NewSupervisor(manager.SupervisorConfig{
		Enabled:     m.member.identity.Role() == secrets.RoleManager,
		New:         m.newManager,
		RemoveState: m.member.removeManagerState,
		Damage:      m.member.raftDamage,
		Recover: func(ctx context.Context, failure *raft.StorageError) error {
			return m.recovery.recoverStorage(ctx, failure)
		},
		Metrics: func() (prometheus.Registerer, func()) { return newMetricsScope(m.settings.Registry) },
		Logger:  m.settings.Logger,
	})
}

// newManager constructs a manager of this node for one run; its metrics go to r.
func (m *membership) newManager(r prometheus.Registerer) (manager.Instance, error) {
	s := m.settings
	return manager.New(manager.Config{
		NodeID:          m.nodeID,
		Listen:          s.Listen,
		Advertise:       s.Advertised(),
		AddrLost:        m.address.lost,
		Dir:             s.Path(datadir.Raft),
		Sealer:          m.seal,
		ElectionTimeout: fixedElectionTimeout(s.ElectionTimeout),
		Identity:        m.identity.get,
		Lock:            m.identity.lock,
		Client:          m.client,
		Managers:        m.managers.all,
		Follow:          m.session.Follow,
		Forwarded:       m.forwarded,
		NewSwarm:        m.member.newSwarm,
		Joined:          m.member.setJoined,
		DialPeer:        m.plane.Stack.DialPeer,
		DialACME:        m.dialer.proxy.DialContext,
		Loopback:        s.Publish.IsLoopback() && s.Advertised().Addr().IsLoopback(),
		ExternalCA:      cfssl.New(m.identity.get, s.Logger),
		SecretDriver:    secretdriver.New(m.engine, s.Path(datadir.Plugins)).Secret,
		ClusterVolumes:  m.clusterVolumes,
		Jobs:            m.jobs.of,
		Migrate:         migrate.Swarm,
		Logger:          s.Logger,
		Registry:        r,
	})
}

// newRecovery constructs what repairs the manager's raft state.
func (m *membership) newRecovery() *raftRecovery {
	return &raftRecovery{
		settings:      m.settings,
		member:        m.member,
		identity:      m.identity,
		seal:          m.seal,
		supervisor:    m.supervisor,
		client:        m.client,
		otherManagers: m.managers.others,
		renew:         func() { m.renewer.Renew() },
	}
}

// buildManagerJobs constructs what runs beside a manager. It uses the HTTP proxy that the node has kept.
func (m *membership) buildManagerJobs() {
	s, proxy := m.settings, httpproxy.Config{HTTPSProxy: m.dialer.proxy.URL, NoProxy: m.dialer.proxy.Without}
	m.jobs = &managerJobs{
		nodeID:   m.nodeID,
		settings: s,
		sockets:  m.sockets,
		sampler:  m.sampler,
		nodes:    m.nodes,
		images:   m.imageUpkeep,
		notifier: notify.Notifier{
			Sender: notify.Sender{NodeID: m.nodeID, Proxy: proxy.ProxyFunc()},
			Read:   m.readSwarm,
			File:   s.Path(datadir.Reported),
			Logger: s.Logger.With("component", "notify"),
		},
		verifier: m.newVerifier(),
		ofAPI:    m.apiJobs,
		backup:   keeper.Writer{NodeID: m.nodeID, Version: s.Version, Logger: s.Logger},
	}
}

// fixedElectionTimeout returns the timeout that the user has chosen, or 0 for the default, which adapts. The value
// decides, because nodes remember the default as if it had been given, and giving it is the only way back to it.
func fixedElectionTimeout(flag time.Duration) time.Duration {
	if flag == config.DefaultElectionTimeout {
		return 0
	}
	return flag
}
