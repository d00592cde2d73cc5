package netstack

import (
	"net/netip"
	"slices"
)

// UDPFlow is the flow of a client of a published UDP port. It moves to the new process, because the port's socket does.
type UDPFlow struct {
	// ID is its number between the nodes.
	ID     uint32         `json:"ID"`
	Client netip.AddrPort `json:"Client"`
	Task   netip.AddrPort `json:"Task"`
	// From is the address that the datagrams arrive at or through: the published port in Handover.Clients, and the
	// other node in Handover.PeerClients.
	From netip.AddrPort `json:"From"`
	// Source is the address that a task of this node sees.
	Source netip.AddrPort `json:"Source"`
	// Outbound is set if the task has sent first.
	Outbound bool `json:"Outbound,omitempty"`
}

// exportUDP ends the UDP flows of published ports, and returns them.
func (p *publisher) exportUDP() (clients, peers []UDPFlow) {
	p.peer.udp.unlisten()
	p.udp.endIf(func(f *udpFlow) bool {
		from := f.client.local
		if !from.IsValid() {
			from = netip.IPv4Unspecified()
		}
		clients = append(clients, UDPFlow{
			ID:     f.id,
			Client: f.client.client,
			Task:   f.task,
			From:   netip.AddrPortFrom(from, f.client.port.port),
			Source: f.conn.source(),

			Outbound: f.outbound,
		})
		return true
	})
	p.peer.udp.endIf(func(f *peerFlow) bool {
		peers = append(peers,
			UDPFlow{ID: f.key.flow, Client: f.client, Task: f.key.task, From: f.key.node, Source: f.conn.source()})
		return true
	})
	// What a task sends from a published port must find the flows of that port.
	p.run.egress.udp.endIf(func(m *udpMapping) bool { return p.state.Load().hasTask(taskPort{"udp", m.task}) })
	return clients, peers
}

// source returns the socket's own address; the zero value for nil.
func (c *stackPacketConn) source() netip.AddrPort {
	if c == nil {
		return netip.AddrPort{}
	}
	a, _ := c.ep.GetLocalAddress()
	return netip.AddrPortFrom(a.Addr, a.Port)
}

// restoreUDP opens the flows of exportUDP whose ports and tasks still exist. No datagram has been read yet.
func (p *publisher) restoreUDP(h *Handover) {
	p.run.ip.held.holdAll(h.Held)
	p.run.egress.udp.held.holdAll(h.HeldPorts)
	for _, v := range h.Clients {
		f := p.inheritedFlow(v)
		if f == nil {
			continue
		}
		if _, maySend := p.run.proxy.filterOf(v.Task.Addr()); v.Outbound && !maySend {
			continue
		}
		if !f.backend.Node.IsValid() {
			var err error
			if f.conn, err = p.run.ip.dialUDP(v.Source, v.Task); err != nil {
				continue
			}
		}
		p.addUDP(f)
	}
	for _, v := range h.PeerClients {
		p.peer.udp.flowOf(v.From, peerDatagram{flow: v.ID, task: v.Task, client: v.Client}, v.Source)
	}
}

// inheritedFlow finds the socket and the backend of a flow. It returns nil if one of them is gone.
func (p *publisher) inheritedFlow(v UDPFlow) *udpFlow {
	p.mu.Lock()
	defer p.mu.Unlock()
	port := p.ports[portKey{"udp", v.From.Port()}]
	if port == nil {
		return nil
	}
	backends := port.table.Load().all
	b := slices.IndexFunc(backends, func(b PortBackend) bool {
		return b.Addr == v.Task.Addr() || b.Addr6 == v.Task.Addr()
	})
	l := slices.IndexFunc(port.open, func(l publishedListener) bool {
		return l.udp.any || l.udp.local == v.From.Addr()
	})
	if b < 0 || l < 0 {
		return nil
	}
	c := udpClient{port: port.key, client: v.Client, local: v.From.Addr()}
	return &udpFlow{
		id: v.ID, client: c, socket: port.open[l].udp, backend: backends[b], task: v.Task, outbound: v.Outbound,
	}
}
