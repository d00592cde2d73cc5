package agent

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/meshswarm/meshswarm/agent/cfssl"
	"github.com/meshswarm/meshswarm/agent/internal/datadir"
	"github.com/meshswarm/meshswarm/agent/manager"
	"github.com/meshswarm/meshswarm/agent/secretdriver"
	"github.com/meshswarm/meshswarm/secrets"
)

// newSupervisor constructs what runs a manager while this node is one.
func (m *membership) newSupervisor() *manager.Supervisor {
	return manager.NewSupervisor(manager.SupervisorConfig{
		Enabled:     m.member.identity.Role() == secrets.RoleManager,
		New:         m.newManager,
		RemoveState: m.member.removeManagerState,
		Damage:      m.member.raftDamage,
		Recover:     m.recoverStorage,
		Metrics: func() (prometheus.Registerer, func()) {
			scope := newMetricsScope(m.settings.Registry)
			return scope.registerer(), scope.end
		},
		Logger: m.settings.Logger,
	})
}

// newManager constructs a manager of this node for one run; its metrics go to r.
func (m *membership) newManager(r prometheus.Registerer) (manager.Instance, error) {
	s := m.settings
	return manager.New(manager.Config{
		NodeID:          m.member.identity.NodeID(),
		Listen:          s.Listen,
		Advertise:       s.Advertised(),
		AddrLost:        m.addrLost,
		Dir:             s.Path(datadir.Raft),
		Sealer:          m.seal,
		ElectionTimeout: s.ElectionTimeout,
		Identity:        m.identity.get,
		Lock:            m.identity.lock,
		Client:          m.client,
		Managers:        m.managers,
		Forwarded:       m.forwarded,
		NewSwarm:        m.member.newSwarm,
		Joined:          m.member.setJoined,
		DialPeer:        m.plane.Stack.DialPeer,
		ExternalCA:      cfssl.New(m.identity.get, s.Logger),
		SecretDriver:    secretdriver.New(m.engine, s.Path(datadir.Plugins)).Secret,
		ClusterVolumes:  m.clusterVolumes,
		Logger:          s.Logger,
		Registry:        r,
	})
}
