package agent

import (
	"context"
	"net"
	"net/netip"

	"github.com/meshswarm/meshswarm/agent/manager/discovery"
	"github.com/meshswarm/meshswarm/agent/node/config"
	"github.com/meshswarm/meshswarm/agent/node/datadir"
	"github.com/meshswarm/meshswarm/agent/node/dataplane"
	"github.com/meshswarm/meshswarm/agent/rpc"
	"github.com/meshswarm/meshswarm/agent/rpc/meshport"
	"github.com/meshswarm/meshswarm/agent/site/cert"
	"github.com/meshswarm/meshswarm/agent/site/requestlog"
	"github.com/meshswarm/meshswarm/agent/snapshot"
	"github.com/meshswarm/meshswarm/engine"
	"github.com/meshswarm/meshswarm/internal/proxyenv"
	"github.com/meshswarm/meshswarm/mesh/relay"
	"github.com/meshswarm/meshswarm/state"
)

// buildClient constructs the client for calls to managers.
func (m *membership) buildClient() (err error) {
	proxy, err := config.KeepHTTPProxy(m.settings.DataDir, m.seal)
	if err != nil {
		return err
	}
	if err := proxyenv.CheckURL(proxy.URL); err != nil { // versions before 0.6 have stored any value
		m.settings.Logger.Warn("the node does not use its stored HTTPS_PROXY", "err", err)
		proxy = rpc.HTTPProxy{}
	}
	if err := datadir.DropEarlyProxy(m.settings.DataDir); err != nil {
		return err
	}
	snapshot.UseProxy(proxy.URL, proxy.Without)
	if b := m.builtin; b != nil {
		b.engine.UseProxy(proxy.URL, proxy.Without)
	}
	m.stackBuilder.useProxy(proxy.URL, proxy.Without)
	m.askRegistry = engine.AskRegistries(m.settings.Logger, proxy.URL, proxy.Without)
	m.dialer = &managerDialer{
		settings: m.settings,
		proxy:    proxy,
		manages:  func() bool { return m.supervisor.Cluster() != nil },
		log:      rpc.NewLogLimiter(m.settings.Logger),
	}
	m.client, err = rpc.NewClient(rpc.ClientConfig{
		Identity: m.identity.get,
		Dial:     m.dialer.dial,
		Reached:  func() []string { return m.managers.reached() },
	})
	return err
}

// buildNetwork constructs the data plane, and what finds managers through it.
func (m *membership) buildNetwork() (err error) {
	m.siteKeys = m.newKeyring()
	m.requests = requestlog.New(m.logStore)
	m.plane, err = dataplane.New(dataplane.Config{
		Settings:  m.settings,
		NodeID:    m.nodeID,
		Seal:      m.seal,
		Sockets:   m.sockets,
		HTTPProxy: m.dialer.proxy.URL,
		Relays: relay.ClientConfig{
			Relays: func() []string { return m.managers.withRelay() },
			Dial:   m.client.DialRelay,
			Logger: m.settings.Logger,
		},
		Assigned:       func() { m.orphans.Look(); m.siteKeys.SetServing(cert.ServesHTTPS(m.assignments.Get())) },
		WebKeys:        m.siteKeys,
		RecordRequest:  m.requests.Add,
		Tasks:          func(tasks map[string]state.AssignedTask) { m.worker.Assign(tasks) },
		Fence:          func(a state.Assignments) { m.volumes.Assign(a); m.facts.Assign(a) },
		Fenced:         func(taskID string) bool { return m.volumes.Fence.Fenced(taskID) },
		Renew:          func(ctx context.Context) { m.volumes.Fence.Run(ctx) },
		PortsChanged:   func(errs map[string]string, elsewhere []string) { m.facts.SetPorts(errs, elsewhere) },
		KeysChanged:    func(present, next string) { m.facts.SetMeshKeys(present, next) },
		WaitForIndex:   func(ctx context.Context, index uint64) error { return m.session.WaitForIndex(ctx, index) },
		WaitForApplied: func(ctx context.Context) error { return m.session.WaitForApplied(ctx) },
	})
	if err != nil {
		return err
	}
	m.assignments = m.plane.Assignments
	m.buildDiscovery()
	return nil
}

// buildDiscovery constructs what knows the managers' addresses, and finds those that have moved.
func (m *membership) buildDiscovery() {
	announcements := &discovery.Listener{
		Listen:    meshport.Listener(m.plane.Stack, meshport.Announce),
		IsManager: m.assignments.IsManager,
		Announced: func() { m.session.Follow(m.managers.announcements.Leader()) },
		Logger:    m.settings.Logger,
	}
	gossip := &discovery.Gossip{
		NodeID: m.nodeID,
		Listen: meshport.Listener(m.plane.Stack, meshport.Gossip),
		Dial:   m.plane.Stack.DialPeer,
		Nodes:  func() map[string]state.AssignedNode { return m.assignments.Get().Nodes },
		ControlAddr: func() string {
			if !m.identity.isManager() {
				return ""
			}
			return m.settings.Advertised().String()
		},
		Leaderless: func() bool { return !m.session.connected.Load() },
		Log:        rpc.NewLogLimiter(m.settings.Logger),
	}
	m.managers = &managerAddrs{
		settings:      m.settings,
		nodeID:        m.nodeID,
		joined:        m.member.Managers,
		client:        m.client,
		manages:       m.dialer.manages,
		assignments:   m.assignments,
		relays:        m.plane.Relays,
		announcements: announcements,
		gossip:        gossip,
	}
}

// newKeyring constructs the store for the sites' certificates on this node, starting with those on its disk.
func (m *membership) newKeyring() *cert.Keyring {
	return cert.NewKeyring(cert.KeyringConfig{
		NodeID: m.nodeID,
		Dir:    m.settings.DataDir,
		Sealer: m.seal,
		Call:   m.client.Call,
		Nodes:  func() map[string]state.AssignedNode { return m.assignments.Get().Nodes },
		Dial: func(ctx context.Context, to netip.AddrPort) (net.Conn, error) {
			return m.plane.Stack.DialPeer(ctx, to)
		},
		Answers: func(node netip.Addr) bool { return m.plane.Answers(node) },
		RelayKeepalives: func(holder, client net.Conn) func() {
			return m.plane.Stack.RelayKeepalives(holder, client)
		},
		Logger: m.settings.Logger.With("component", "certificates"),
	})
}
