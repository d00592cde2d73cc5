package netstack

import (
	"errors"
	"math"
	"net"
	"net/netip"
	"sync/atomic"

	"github.com/meshswarm/meshswarm/internal/budget"
)

// peerUDP exchanges datagrams of published ports with other nodes, through one socket at the mesh address. It does so
// as the node that has the client, and as the node that has the task. Datagrams stay datagrams: some may get lost, and
// none waits for another.
type peerUDP struct {
	*udpFlows[peerFlowKey, *peerFlow]
	pub   *publisher
	sock  atomic.Pointer[stackPacketConn]
	parts datagramParts
}

// peerFlowKey identifies a flow of another node to a task of this one.
type peerFlowKey struct {
	node netip.AddrPort
	flow uint32
	task netip.AddrPort
}

type peerFlow struct {
	key     peerFlowKey
	client  netip.AddrPort
	service string // its ID
	conn    *stackPacketConn
	timer   udpTimer
}

func (f *peerFlow) entry() (peerFlowKey, budget.Claim, *udpTimer) {
	return f.key, udpClaim(f.service, f.client.Addr()), &f.timer
}
func (f *peerFlow) close() { f.conn.closeFlow(&f.timer) }

func newPeerUDP(pub *publisher) *peerUDP {
	flows := newUDPFlows[peerFlowKey, *peerFlow](pub.run.proxy.budget, clientUDPShare, math.MaxInt)
	flows.evicted = pub.run.proxy.metrics.evictionsOf("peer")
	return &peerUDP{pub: pub, udpFlows: flows}
}

func (p *peerUDP) listen(at netip.AddrPort) error {
	sock, err := p.pub.run.ip.openUDP(at, netip.AddrPort{})
	if err != nil {
		return err
	}
	sock.ep.SocketOptions().SetReceiveBufferSize(burstBuffer, true) // all flows share it
	p.sock.Store(sock)
	p.pub.run.spawn(func() { p.receive(sock) })
	return nil
}

func (p *peerUDP) unlisten() {
	if sock := p.sock.Swap(nil); sock != nil {
		_ = sock.Close()
	}
}

// send sends a datagram to a node.
func (p *peerUDP) send(node netip.Addr, d peerDatagram, payload []byte) {
	p.sendTo(netip.AddrPortFrom(node, peerPort), d, payload)
}

func (p *peerUDP) sendTo(node netip.AddrPort, d peerDatagram, payload []byte) {
	sock := p.sock.Load()
	if sock == nil {
		return
	}
	chunk := chunks.Get().(*[]byte)
	defer chunks.Put(chunk)
	p.parts.split(d, payload, *chunk, func(datagram []byte) { _ = sock.send(datagram, node) })
}

func (p *peerUDP) receive(sock *stackPacketConn) {
	for {
		chunk, n, from, err := sock.next()
		if err != nil {
			if errors.Is(err, errRefused) {
				continue // a node has refused an earlier datagram
			}
			return
		}
		d, payload, ok := parsePeerDatagram((*chunk)[:n])
		ok = ok && p.pub.run.proxy.tables().inMesh(from.Addr())
		if ok {
			d, payload, ok = p.parts.join(from.Addr(), d, payload)
		}
		switch {
		case !ok:
		case d.kind == udpToTask:
			p.toTask(from, d, payload)
		default:
			p.toClient(from, d, payload)
		}
		chunks.Put(chunk)
	}
}

// toClient handles what the task's node sends: an answer, or that the task cannot be reached.
func (p *peerUDP) toClient(from netip.AddrPort, d peerDatagram, payload []byte) {
	f := p.pub.udp.findID(d.flow)
	if f == nil || f.conn != nil {
		return // no such flow leads to another node
	}
	fromItsTask := f.backend.Node == from.Addr() && f.task == d.task
	if !fromItsTask || f.client.client != unzoned(d.client, f.client.client) {
		return
	}
	if d.kind == udpFailed {
		p.pub.failUDP(f)
		return
	}
	f.timer.reply()
	f.socket.reply(payload, f.client)
}

// unzoned returns client if wire is the same address without its zone, which the protocol does not carry.
func unzoned(wire, client netip.AddrPort) netip.AddrPort {
	if wire.Port() == client.Port() && wire.Addr() == client.Addr().WithZone("") {
		return client
	}
	return wire
}

// toTask handles a datagram of another node for a task of this one.
func (p *peerUDP) toTask(from netip.AddrPort, d peerDatagram, payload []byte) {
	f := p.flowOf(from, d, netip.AddrPort{})
	if f == nil {
		d.kind = udpFailed
		p.sendTo(from, d, nil)
		return
	}
	f.timer.original()
	if err := f.conn.send(payload, netip.AddrPort{}); errors.Is(err, errRefused) {
		p.refuse(f)
	}
}

// flowOf finds or opens the flow. It returns nil if there is no such task here, or no room. source, if it is valid, is
// the address that the task has seen so far.
func (p *peerUDP) flowOf(from netip.AddrPort, d peerDatagram, source netip.AddrPort) *peerFlow {
	key := peerFlowKey{node: from, flow: d.flow, task: d.task}
	f := p.find(key)
	if f != nil && f.client == d.client {
		return f
	}
	if f != nil { // the node has restarted, and uses the number for another client
		p.end(f)
	}
	claim := udpClaim(p.pub.run.proxy.tables().serviceOf(d.task.Addr()), d.client.Addr())
	if !p.pub.state.Load().hasTask(taskPort{"udp", d.task}) || !p.acquire(claim) {
		return nil
	}
	var conn *stackPacketConn
	var err error
	if source.IsValid() {
		conn, err = p.pub.run.ip.dialUDP(source, d.task)
	} else {
		conn, err = p.pub.openTaskUDP(d.client, d.task)
	}
	if err != nil {
		p.release(claim)
		return nil
	}
	f = &peerFlow{key: key, client: d.client, service: claim.Service, conn: conn}
	f.timer.original()
	if !p.put(f) || !p.pub.run.spawn(func() { p.answer(f) }) { // one goroutine at a time adds flows
		p.end(f)
		return nil
	}
	if !p.pub.state.Load().hasTask(taskPort{"udp", d.task}) { // it has left the tables while the flow was opened
		p.end(f)
		return nil
	}
	p.pub.run.proxy.metrics.published.WithLabelValues("udp", "peer").Inc()
	return f
}

// answer sends the task's datagrams to the client's node until the flow ends.
func (p *peerUDP) answer(f *peerFlow) {
	d := peerDatagram{kind: udpToClient, flow: f.key.flow, task: f.key.task, client: f.client}
	for {
		chunk, n, _, err := f.conn.next()
		if err != nil {
			if errors.Is(err, errRefused) {
				p.refuse(f)
			}
			p.end(f)
			return
		}
		f.timer.reply()
		p.sendTo(f.key.node, d, (*chunk)[:n])
		chunks.Put(chunk)
	}
}

// refuse tells the client's node that the task has no socket for the flow.
func (p *peerUDP) refuse(f *peerFlow) {
	p.sendTo(f.key.node, peerDatagram{kind: udpFailed, flow: f.key.flow, task: f.key.task, client: f.client}, nil)
	p.end(f)
}

func (p *peerUDP) retain(keep func(taskPort) bool) {
	p.endIf(func(f *peerFlow) bool { return !keep(taskPort{"udp", f.key.task}) })
}

var _ net.PacketConn = (*stackPacketConn)(nil)
