package netstack

import (
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"net"
	"net/netip"

	"github.com/meshswarm/meshswarm/internal/budget"
	"github.com/meshswarm/meshswarm/netstack/gate"
)

// clientUDPShare is how many UDP flows a client keeps when the table is full.
const clientUDPShare = 1024

// udpClient is a client of a published UDP port, and the host's address that it uses.
type udpClient struct {
	port   portKey
	client netip.AddrPort
	local  netip.Addr
}

// anywhere leaves out the host's address.
func (c udpClient) anywhere() udpClient { return udpClient{port: c.port, client: c.client} }

// isForged reports whether an IPv6 packet has an IPv4-mapped source, such as ::ffff:127.0.0.1. Linux passes such
// datagrams on, without the checks that it applies to IPv4 sources.
func (c udpClient) isForged() bool { return c.client.Addr().Unmap().Is4() && c.local.Unmap().Is6() }

// udpFlow joins a client with a backend until it times out or the backend is gone.
type udpFlow struct {
	id      uint32
	client  udpClient
	socket  *udpSocket
	service string // its ID
	backend PortBackend
	task    netip.AddrPort
	conn    *stackPacketConn // to a task of this node; nil if it is on another
	timer   udpTimer
	// outbound is set if the task has sent first, which its egress list had to allow.
	outbound bool
	// gate counts the flow while it is in the table. It may be nil.
	gate *gate.Gate
}

func (f *udpFlow) entry() (udpClient, budget.Claim, *udpTimer) {
	return f.client, udpClaim(f.service, f.client.client.Addr()), &f.timer
}

// udpClaim returns the claim of a flow to a task.
func udpClaim(service string, client netip.Addr) budget.Claim {
	return budget.Claim{Service: service, Client: client, Bytes: udpFlowCost}
}

func (f *udpFlow) close() {
	if f.conn != nil {
		f.conn.closeFlow(&f.timer)
	}
}

// udpTable has the UDP flows of all published ports. Safe for concurrent use.
type udpTable struct {
	*udpFlows[udpClient, *udpFlow]
	// mu guards these, too.
	nextID uint32
	byID   map[uint32]*udpFlow
	// latest has each client's newest flow, whatever address of the host it uses.
	latest map[udpClient]*udpFlow
}

func newUDPTable(p *proxy) *udpTable {
	t := &udpTable{
		udpFlows: newUDPFlows[udpClient, *udpFlow](p.budget, clientUDPShare, math.MaxInt),
		nextID:   rand.Uint32(),
		byID:     map[uint32]*udpFlow{},
		latest:   map[udpClient]*udpFlow{},
	}
	t.evicted = p.metrics.evictionsOf("published")
	t.removed = func(f *udpFlow) {
		f.gate.Leave()
		delete(t.byID, f.id)
		if t.latest[f.client.anywhere()] == f {
			delete(t.latest, f.client.anywhere())
		}
	}
	return t
}

// findLatest returns a client's newest flow at a port, or nil.
func (t *udpTable) findLatest(c udpClient) *udpFlow {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.latest[c.anywhere()]
}

func (t *udpTable) findID(id uint32) *udpFlow {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.byID[id]
}

// add adds the flow, and numbers it unless it has a free number. If there are too many, it replaces others. It returns
// false if the client already has a flow, or the table is closed.
func (t *udpTable) add(f *udpFlow) bool {
	_, claim, _ := f.entry()
	if t.find(f.client) != nil || !t.acquire(claim) {
		return false
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.ended || t.flows[f.client] != nil {
		t.release(claim)
		return false
	}
	for f.id == 0 || t.byID[f.id] != nil {
		f.id = t.nextID
		t.nextID++
	}
	f.gate.Enter(nil)
	t.flows[f.client], t.byID[f.id], t.latest[f.client.anywhere()] = f, f, f
	return true
}

func (t *udpTable) retain(keep func(backendKey) bool) {
	t.endIf(func(f *udpFlow) bool { return !keep(backendKey{f.client.port, f.backend.Addr}) })
}

func (p *publishedPort) listenUDP(lc *net.ListenConfig, addr string) (*udpSocket, error) {
	pc, err := p.pub.sockets.ListenPacket("udp", addr, func() (net.PacketConn, error) {
		return lc.ListenPacket(p.pub.run.ctx, "udp", addr)
	})
	if err != nil {
		return nil, err
	}
	u := pc.(*net.UDPConn)
	local := u.LocalAddr().(*net.UDPAddr).AddrPort().Addr()
	s := &udpSocket{UDPConn: u, v6: local.Is6() && !local.Is4In6(), any: local.IsUnspecified(), local: local.Unmap()}
	s.port = p
	s.prepareForBursts(func(n uint32) { p.pub.run.proxy.overflowed(p.table.Load().serviceID, n) })
	if s.any {
		if err := s.wantDestination(); err != nil {
			_ = u.Close()
			return nil, fmt.Errorf("ask for packet info: %w", err)
		}
	}
	return s, nil
}

// receive waits for a datagram, and forwards it.
func (p *publishedPort) receive(s *udpSocket) error {
	p.pub.run.proxy.awaitTakeover() // its clients' flows come first
	chunk, n, from, local, err := s.receive()
	if err != nil {
		return err
	}
	p.forward(s, udpClient{port: p.key, client: from, local: local}, (*chunk)[:n])
	chunks.Put(chunk)
	return nil
}

// forward sends a client's datagram to the backend of its flow. If there is no flow, it opens one.
func (p *publishedPort) forward(s *udpSocket, c udpClient, payload []byte) {
	table := p.pub.udp
	f := table.find(c)
	if f != nil && f.socket != s { // the old socket is closed, because the port listens at other addresses now
		table.end(f)
		f = nil
	}
	if f == nil && !c.isForged() {
		g := p.pub.gateOf(p.table.Load().serviceID)
		if !g.Enter(p.cause(c.client)) {
			p.holdUDP(g, s, c, payload)
			return
		}
		f = p.beginUDP(s, c)
		g.Leave()
	}
	if f == nil {
		return
	}

	f.timer.original()
	p.table.Load().traffic.addData(len(payload), sentByClient)
	if f.conn == nil {
		d := peerDatagram{kind: udpToTask, flow: f.id, task: f.task, client: c.client}
		p.pub.peer.udp.send(f.backend.Node, d, payload)
		return
	}
	if err := f.conn.send(payload, netip.AddrPort{}); err != nil {
		p.pub.failUDP(f)
	}
}

func (p *publishedPort) beginUDP(s *udpSocket, c udpClient) *udpFlow {
	pub, table := p.pub, p.table.Load()
	result := pub.run.proxy.metrics.published
	for _, b := range p.pick.order(table.serving, &pub.avoid) {
		f := &udpFlow{client: c, socket: s, backend: b, task: netip.AddrPortFrom(b.Addr, b.Target)}
		if !b.Node.IsValid() {
			conn, err := pub.openTaskUDP(c.client, f.task)
			if err != nil {
				pub.avoid.add(b.Addr)
				continue
			}
			f.conn = conn
		}
		if !pub.addUDP(f) {
			return nil
		}
		result.WithLabelValues("udp", placeOf(b)).Inc()
		return f
	}
	result.WithLabelValues("udp", "none").Inc()
	return nil
}

// addUDP adds a flow, and starts to carry the answers. It returns false if the flow cannot be added.
func (p *publisher) addUDP(f *udpFlow) bool {
	f.timer.original()
	f.service = p.run.proxy.tables().serviceOf(f.backend.Addr)
	if !f.outbound {
		f.gate = p.gateOf(f.service)
	}
	if !p.udp.add(f) {
		p.run.proxy.metrics.published.WithLabelValues("udp", "limit").Inc()
		f.close()
		return false
	}
	if f.conn != nil && !p.run.spawn(func() { p.answerUDP(f) }) {
		p.udp.end(f)
		return false
	}
	if !p.state.Load().hasBackend(backendKey{f.client.port, f.backend.Addr}) { // it has left meanwhile
		p.udp.end(f)
		return false
	}
	return true
}

// openTaskUDP opens a socket of the stack, with the client's address, that is connected to a task of this node.
func (p *publisher) openTaskUDP(client, task netip.AddrPort) (*stackPacketConn, error) {
	src := p.run.proxy.sourceFor(client, task.Addr())
	if !src.Addr().IsValid() {
		return nil, fmt.Errorf("dial task %s: its network has no address for the client", task)
	}
	return p.run.ip.dialUDP(src, task)
}

// answerUDP carries datagrams of a local task to the client until the flow ends.
func (p *publisher) answerUDP(f *udpFlow) {
	for {
		chunk, n, _, err := f.conn.next()
		if err != nil {
			if errors.Is(err, errRefused) {
				p.failUDP(f)
			} else {
				p.udp.end(f)
			}
			return
		}
		f.timer.reply()
		f.socket.reply((*chunk)[:n], f.client)
		chunks.Put(chunk)
	}
}

// failUDP ends a flow whose backend does not answer, so that the client's next datagram goes to another one.
func (p *publisher) failUDP(f *udpFlow) {
	p.avoid.add(f.backend.Addr)
	p.udp.end(f)
}
