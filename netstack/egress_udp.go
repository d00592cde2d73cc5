package netstack

import (
	"maps"
	"net/netip"
	"sync"
	"time"

	"gvisor.dev/gvisor/pkg/tcpip/header"
	"gvisor.dev/gvisor/pkg/tcpip/stack"

	"github.com/meshswarm/meshswarm/internal/budget"
	"github.com/meshswarm/meshswarm/netstack/dns"
	"github.com/meshswarm/meshswarm/netstack/firewall"
)

// maxUDPPeers is how many of its most recent destinations a task's socket is guaranteed to accept answers from.
const maxUDPPeers = 1024

// egressUDP carries datagrams between tasks and the outside, as a NAT that follows RFC 4787. A task's socket has the
// same address for all destinations, and only addresses that it has sent to can answer. gVisor only reassembles
// fragments.
type egressUDP struct {
	*udpFlows[netip.AddrPort, *udpMapping]
	run  *proxyRun
	held heldPorts[uint16] // of the host
}

// udpMapping is a socket of a task, and the host's socket that represents it.
type udpMapping struct {
	task  netip.AddrPort
	claim budget.Claim
	out   egressSocket
	timer udpTimer
	held  *heldPorts[uint16]

	mu            sync.Mutex
	peers, before map[netip.Addr]udpPeer // before has the previous maxUDPPeers
	// A socket that only queries name servers ends when it has all answers, because resolvers open one for each query.
	queries     int
	other, done bool
}

// udpPeer is the last port of an address to which a task's socket has sent, and why it was allowed to.
type udpPeer struct {
	port uint16
	pass firewall.Pass
}

func (m *udpMapping) entry() (netip.AddrPort, budget.Claim, *udpTimer) {
	return m.task, m.claim, &m.timer
}

func (m *udpMapping) close() {
	m.mu.Lock()
	answered := m.done
	m.mu.Unlock()
	if port := portOf(m.out); !answered && port != 0 {
		m.held.hold(port, &m.timer)
	}
	_ = m.out.Close()
}

// newEgressUDP returns a table that leaves half of the host's ephemeral ports to other programs.
func newEgressUDP(run *proxyRun) *egressUDP {
	ports, _ := ephemeralPorts()
	flows := newUDPFlows[netip.AddrPort, *udpMapping](run.proxy.budget, taskUDPShare, ports.size()/2)
	flows.evicted = run.proxy.metrics.evictionsOf("egress")
	return &egressUDP{run: run, udpFlows: flows}
}

// handleUDP sends a datagram that belongs to no socket of the stack to the outside. The datagrams of one task are all
// handled by the same goroutine.
func (e *egressProxy) handleUDP(id stack.TransportEndpointID, pkt *stack.PacketBuffer) bool {
	src, dst := id.Remote, id.Local
	if dst.Port() == 0 {
		return false
	}
	m := e.udp.find(src)
	v := e.admit(src.Addr(), dst, "udp", m.passFor(dst))
	if !v.allows() {
		return false
	}
	size := int(header.UDP(pkt.TransportHeader().Slice()).Length()) - header.UDPMinimumSize
	if size < 0 || size > pkt.Data().Size() {
		return true
	}
	payload, ok := pkt.Data().PullUp(size)
	if !ok || e.run.publish.sendFromPort(src, dst, payload) {
		return true
	}
	if m == nil {
		m = e.udp.of(src)
	}
	if m != nil && !m.allow(dst, v.pass) { // it has just ended
		e.udp.end(m)
		m = e.udp.of(src)
		if m != nil {
			m.allow(dst, v.pass)
		}
	}
	if m == nil {
		return true
	}
	m.timer.original()
	if icmp, ok := m.out.send(payload, dst).(*icmpError); ok {
		e.run.sendError(src, icmp)
	}
	return true
}

// of returns the mapping of a task's socket, or nil if there can be none.
func (u *egressUDP) of(task netip.AddrPort) *udpMapping {
	m := u.find(task)
	if m != nil {
		return m
	}
	result := u.run.proxy.metrics.egress
	claim := u.run.egress.claimOf(task.Addr(), udpFlowCost)
	if !u.acquire(claim) {
		result.WithLabelValues("udp", "limit").Inc()
		return nil
	}
	out, err := u.open(task.Addr())
	if err != nil {
		u.release(claim)
		u.run.egress.countFailure("udp", claim.Service, netip.AddrPort{}, asPortError(err))
		return nil
	}
	m = &udpMapping{task: task, claim: claim, out: out, held: &u.held, peers: make(map[netip.Addr]udpPeer)}
	m.timer.original() // or it would seem to have timed out
	if !u.put(m) || !u.run.spawn(func() { u.answer(m) }) {
		u.end(m)
		return nil
	}
	result.WithLabelValues("udp", "ok").Inc()
	return m
}

// open opens a socket at a port that the host chooses, and that is not held.
func (u *egressUDP) open(task netip.Addr) (egressSocket, error) {
	for range dialPorts {
		out, err := openEgressSocket(u.run.ctx, u.run.proxy, task)
		if err != nil || !u.held.has(portOf(out)) {
			return out, err
		}
		_ = out.Close()
	}
	return nil, errPortTaken
}

// tend ends idle mappings, and frees held ports. It must be called more often than answerTime.
func (u *egressUDP) tend(now time.Time) {
	u.expire(now)
	if p := u.run.proxy; len(p.earlierPorts) > 0 && p.hasPredecessor() {
		u.held.holdAll(p.earlierPorts)
	}
	u.held.expire(now)
}

// ports returns the host's ports at which answers may still arrive.
func (u *egressUDP) ports() []uint16 {
	var ports []uint16
	for _, m := range u.list() {
		ports = append(ports, portOf(m.out))
	}
	return append(ports, u.held.list()...)
}

// answer carries datagrams from outside to the task until the mapping ends.
func (u *egressUDP) answer(m *udpMapping) {
	defer u.end(m)
	for {
		chunk, n, from, err := m.out.next()
		if icmp, ok := err.(*icmpError); ok {
			u.run.sendError(m.task, icmp)
			continue
		}
		if err != nil {
			return
		}
		known, done := m.accept(from)
		if known {
			m.timer.reply()
			u.run.sendUDP(from, m.task, (*chunk)[:n])
		}
		chunks.Put(chunk)
		if done {
			return
		}
	}
}

// passFor returns the pass of the last datagram to a destination, or the zero Pass. m may be nil.
func (m *udpMapping) passFor(to netip.AddrPort) firewall.Pass {
	if m == nil {
		return firewall.Pass{}
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	peer, ok := m.peers[to.Addr()]
	if !ok {
		peer = m.before[to.Addr()]
	}
	if peer.port != to.Port() {
		return firewall.Pass{}
	}
	return peer.pass
}

// retain stops the answers of the peers that the task's list no longer allows.
func (m *udpMapping) retain(judge func(netip.AddrPort, firewall.Pass) verdict) {
	m.mu.Lock()
	all := map[netip.Addr]udpPeer{}
	maps.Copy(all, m.before)
	maps.Copy(all, m.peers)
	m.mu.Unlock()
	for a, peer := range all {
		if judge(netip.AddrPortFrom(a, peer.port), peer.pass).unlisted {
			m.mu.Lock()
			delete(m.peers, a)
			delete(m.before, a)
			m.mu.Unlock()
		}
	}
}

// allow lets the destination answer. It returns false if the mapping has ended.
func (m *udpMapping) allow(to netip.AddrPort, pass firewall.Pass) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.done {
		return false
	}
	if to.Port() == dns.Port {
		m.queries++
	} else {
		m.other = true
	}
	peer := udpPeer{to.Port(), pass}
	last, known := m.peers[to.Addr()]
	if !known && len(m.peers) == maxUDPPeers {
		m.before, m.peers = m.peers, make(map[netip.Addr]udpPeer)
	}
	if last != peer {
		m.peers[to.Addr()] = peer
	}
	return true
}

// accept reports whether the task has sent to that address, and whether this was the last answer of a name server.
func (m *udpMapping) accept(from netip.AddrPort) (known, done bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	_, known = m.peers[from.Addr()]
	if !known {
		_, known = m.before[from.Addr()]
	}
	if !known {
		return false, false
	}
	if from.Port() == dns.Port {
		m.queries--
	}
	m.done = !m.other && m.queries <= 0
	return true, m.done
}
