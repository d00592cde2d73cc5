package agent

import (
	"context"
	"net"
	"net/netip"
	"slices"
	"time"

	"github.com/meshswarm/meshswarm/agent/discovery"
	"github.com/meshswarm/meshswarm/agent/rpc"
	"github.com/meshswarm/meshswarm/agent/sandbox"
	"github.com/meshswarm/meshswarm/mesh"
	"github.com/meshswarm/meshswarm/mesh/relay"
	"github.com/meshswarm/meshswarm/netstack"
	"github.com/meshswarm/meshswarm/raft/state"
)

// newAssignments constructs what applies the leader's assignments to the data plane and the worker.
func (m *membership) newAssignments() *assignments {
	return newAssignments(assignmentsConfig{
		nodeID: m.member.identity.NodeID(),
		tables: func(t *netstack.Tables) { m.netstack.SetTables(t) },
		peers: func(peers []mesh.Peer) error {
			m.orphans.look()
			m.relays.Refresh()
			return m.mesh.SetPeers(peers)
		},
		tasks: func(tasks map[string]state.AssignedTask) { m.worker.Assign(tasks) },
		save:  func(a state.Assignments) error { return saveAssignments(m.settings.DataDir, m.seal, a) },
		log:   m.settings.Logger,
	})
}

// buildNetwork constructs the data plane: the fabric and the mesh below it.
func (m *membership) buildNetwork() (err error) {
	s := m.settings
	if m.meshKeys, err = loadMeshKeys(s.DataDir, m.seal); err != nil {
		return err
	}
	m.netstack, err = netstack.New(netstack.Config{
		MTU:          DefaultMTU,
		Sockets:      m.daemon.sockets,
		PublishAddr:  s.publish,
		PortsChanged: func(errs map[string]string, elsewhere []string) { m.facts.setPorts(errs, elsewhere) },
		Logger:       s.Logger,
		Registry:     s.Registry,
		NoOffloads:   slices.Contains(s.NoOffloads, OffloadTasks),
		PathMTU:      func(node netip.Addr) int { return m.mesh.MTU(node) },
		Reachable:    func(node netip.Addr) bool { return m.mesh.Reachable(node) },
	})
	if err != nil {
		return err
	}
	m.relays = relay.NewClient(relay.ClientConfig{Relays: m.relayAddrs, Dial: m.client.DialRelay, Logger: s.Logger})
	var dataPath netip.Addr
	if s.DataPathAddr != "" {
		dataPath = s.meshAt.Addr()
	}
	kept, _ := loadSealed[time.Time](s.DataDir, meshTimeFile, m.seal) // without it, the clock decides
	m.mesh, err = mesh.New(mesh.Config{
		KeptTime: kept,
		KeepTime: func(at time.Time) {
			if err := saveSealed(s.DataDir, meshTimeFile, m.seal, at); err != nil {
				s.Logger.Debug("keep the time of the last handshake", "err", err)
			}
		},
		DataPath: dataPath,
		Sockets:  m.daemon.sockets.ListenPacket,
		Relays:   m.relays,
		Key:      m.meshKeys.present,
		Listen:   s.meshBind,
		Device:   m.netstack.Device(),
		Logger:   s.Logger,
		Registry: s.Registry,
		Offloads: mesh.Offloads{
			NoSend:    slices.Contains(s.NoOffloads, OffloadSend),
			NoReceive: slices.Contains(s.NoOffloads, OffloadReceive),
		},
	})
	if err != nil {
		return err
	}
	m.buildDiscovery()
	m.taskAttacher = &taskAttacher{
		fabric:   m.netstack,
		networks: m.assignments.network,
		tasks:    map[string]*attachment{},
		sockets: func(ctx context.Context, task string) ([]sandbox.Socket, error) {
			return sandbox.Sockets(ctx, s.path(sandboxesDir, task))
		},
	}
	return nil
}

// relayAddrs returns the control addresses of the managers, which all have a relay. One that other nodes reach only
// through relays needs a connection to its own, too.
func (m *membership) relayAddrs() (addrs []string) {
	for id, n := range m.assignments.get().Nodes {
		if n.ControlAddr != "" && id != m.member.identity.NodeID() {
			addrs = append(addrs, n.ControlAddr)
		}
	}
	if m.manages() {
		addrs = append(addrs, m.settings.advertised().String())
	}
	return addrs
}

// buildDiscovery constructs what finds managers that have moved.
func (m *membership) buildDiscovery() {
	m.announcements = &discovery.Listener{
		Listen: func() (net.Listener, error) {
			return m.netstack.ListenPeers(discovery.AnnouncePort, discovery.AnnounceConns)
		},
		IsManager: m.assignments.isManager,
		Announced: func() {
			if !m.connected.Load() {
				m.session.Moved()
			}
		},
		Logger: m.settings.Logger,
	}
	m.gossip = &discovery.Gossip{
		NodeID: m.member.identity.NodeID(),
		Listen: func() (net.Listener, error) {
			return m.netstack.ListenPeers(discovery.GossipPort, discovery.GossipConns)
		},
		Dial:  m.netstack.DialPeer,
		Nodes: func() map[string]state.AssignedNode { return m.assignments.get().Nodes },
		ControlAddr: func() string {
			if !m.identity.isManager() {
				return ""
			}
			return m.settings.advertised().String()
		},
		Leaderless: func() bool { return !m.connected.Load() },
		Log:        rpc.NewLogLimiter(m.settings.Logger),
	}
}
