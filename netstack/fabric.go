package netstack

import (
	"net/netip"
	"sync"
	"sync/atomic"
	"unsafe"

	"golang.org/x/sys/unix"
	"gvisor.dev/gvisor/pkg/tcpip/header"

	"github.com/meshswarm/meshswarm/netstack/packet"
)

// stackPort is the gVisor stack as the fabric sees it.
type stackPort interface {
	// inject hands over packets that leave the overlay networks: egress, packets to the gateways and to the node's own
	// mesh address, and replies to clients of published ports. Several goroutines may call it at once. It must not
	// block for long, and borrows the packets. Their sources were checked. They may be super-packets, or have partial
	// checksums.
	inject(pkts []packet.Packet)
}

// A fabric moves packets between links, the mesh and the stack. The goroutine that read a packet carries it to its
// destination.
type fabric struct {
	cfg     Config
	mtu     int
	tables  func() *tables
	stack   stackPort
	mesh    *meshPort
	toNodes stackQueue
	paths   *paths
	flows   *flowTable
	metrics *fabricMetrics
	pairs   pairTable
	retries atomic.Int64 // clients that are being sent to another backend

	held *heldPackets

	socketFiles socketFiles

	// local has the link of each address of a local task. It is copied on write, under mu.
	local atomic.Pointer[map[netip.Addr]*Link]

	running chan struct{} // closed when the links have readers

	mu       sync.Mutex
	attached map[*Link]struct{}
	orphans  []orphan    // not checked yet
	start    func(*Link) // starts a link's reader; nil until run
	ended    bool
}

func newFabric(cfg Config, tables func() *tables, stack stackPort) *fabric {
	f := &fabric{cfg: cfg, mtu: cfg.MTU, tables: tables, stack: stack, attached: make(map[*Link]struct{})}
	f.running = make(chan struct{})
	f.flows = newFlowTable(f.isDown)
	f.flows.gateOf = f.gateOf
	f.held = newHeldPackets()
	f.metrics = newFabricMetrics(f)
	f.mesh = newMeshPort(f)
	f.toNodes.send = f.mesh.sendAll
	f.paths = newPaths(f)
	f.local.Store(&map[netip.Addr]*Link{})
	return f
}

func (f *fabric) drop(r dropReason) { f.metrics.drops[r].Add(1) }

// isDown reports whether a task is on another node that does not answer.
func (f *fabric) isDown(task netip.Addr) bool {
	if f.cfg.Reachable == nil {
		return false
	}
	t := f.tables()
	e, ok := t.endpoints[task]
	return ok && e.isRemote(t) && !f.cfg.Reachable(e.node)
}

// link returns the link of a local task's address, or nil.
func (f *fabric) link(a netip.Addr) *Link { return (*f.local.Load())[a] }

// fromLink routes a packet that a task sent. It borrows p.
func (f *fabric) fromLink(l *Link, p *pkt) {
	f.metrics.fromLinks.Add(uint64(len(p.IP)))
	ip, h, ok := packet.Parse(p.IP)
	p.IP = ip
	p.mtu, p.fragment = 0, false
	if !ok || !p.CheckVnet(&h) {
		f.drop(dropMalformed)
		return
	}
	if len(l.cfg.Swaps) > 0 {
		l.cfg.Swaps.apply(&p.Packet, &h)
	}
	t := f.tables()
	if !l.owns(packet.Src(p.IP)) {
		f.dropUnlessAnswer(l, t, p, &h, dropSource)
		return
	}
	net := l.network(t)
	if net == nil {
		f.drop(dropNoNetwork)
		return
	}
	l.countSent(t, p.IP, &h)
	dst := packet.Dst(p.IP)
	if to := f.link(dst); to != nil && to.cfg.NetworkID == l.cfg.NetworkID {
		f.toTask(net, to, p, &h)
		return
	}
	if e, ok := t.endpoints[dst]; ok && e.net == net {
		f.toPeer(l, t, net, e, p, &h)
		return
	}
	if v, ok := t.vips[dst]; ok && v.net == net {
		if net.Ingress { // the tasks behind a VIP of the ingress network are of other services
			f.drop(dropIsolation)
			return
		}
		f.toVIP(l, t, v, p, &h)
		return
	}
	if g, ok := t.gateways[dst]; ok {
		if g != net {
			f.drop(dropIsolation)
		} else if !f.answerEcho(l, &p.Packet, &h) {
			f.toStack(&p.Packet)
		}
		return
	}
	f.toOutside(l, t, net, p, &h)
}

// toTask delivers a packet to a task of this node in the same network. It translates what comes from the backend of a
// flow to a VIP.
func (f *fabric) toTask(net *network, to *Link, p *pkt, h *packet.Info) {
	if net.Ingress {
		f.drop(dropIsolation)
		return
	}
	if f.translateBack(to, &p.Packet, h) {
		to.write(&p.Packet)
	}
}

// toPeer sends a packet to a task of another node in the same network.
func (f *fabric) toPeer(l *Link, t *tables, net *network, e endpoint, p *pkt, h *packet.Info) {
	switch {
	case net.Ingress:
		f.drop(dropIsolation)
	case !e.isRemote(t):
		f.drop(dropNoRoute) // the task's link is not attached yet, or no longer
	case !f.setPathMTU(e.node, p, h):
		f.answerTooBig(l, net, p, h)
	default:
		f.toMesh(p)
	}
}

// toOutside hands a packet that leaves its network to the stack. The address of a task in another network means a
// machine outside, too: the stack connects to it as the host, never through the fabric.
func (f *fabric) toOutside(l *Link, t *tables, net *network, p *pkt, h *packet.Info) {
	switch dst := packet.Dst(p.IP); {
	case t.networkOf(dst) == net:
		f.drop(dropNoRoute)
	case dst == t.Self:
		f.drop(dropIsolation)
	case !isRoutable(dst):
		f.drop(dropNotRoutable)
	case net.Internal:
		f.dropUnlessAnswer(l, t, p, h, dropInternal)
	default:
		f.toStack(&p.Packet)
	}
}

// dropUnlessAnswer drops a packet that may not leave its network, unless it answers a client of a published port.
func (f *fabric) dropUnlessAnswer(l *Link, t *tables, p *pkt, h *packet.Info, why dropReason) {
	if l.answersFromFallback(t, p.IP, h) {
		f.toStack(&p.Packet)
		return
	}

	f.drop(why)
}

var broadcast = netip.AddrFrom4([4]byte{255, 255, 255, 255})

// isRoutable reports whether a can be the address of another machine. The stack's egress never gets anything else.
func isRoutable(a netip.Addr) bool {
	switch {
	case a.IsUnspecified(), a.IsLoopback(), a.IsMulticast(), a.IsLinkLocalUnicast(), a.Is4In6(), a == broadcast:
		return false
	}
	return true
}

func (f *fabric) toStack(p *packet.Packet) {
	if f.stackAccepts(p.IP) {
		f.metrics.toStack.Add(uint64(len(p.IP)))
		f.stack.inject(unsafe.Slice(p, 1)) // an array would be allocated
	}
}

// stackAccepts drops a packet with IP options. Nothing that ends in the stack needs them, and a fault in gVisor's code
// for them would end the whole agent.
func (f *fabric) stackAccepts(ip []byte) bool {
	if packet.HasOptions(ip) {
		f.drop(dropOptions)
		return false
	}
	return true
}

// toMesh sends a packet to another node.
func (f *fabric) toMesh(p *pkt) {
	if p.fragment {
		f.sendFragments(p)
		return
	}
	f.mesh.push(p)
}

// fromStack routes packets of the stack: to the link of a local task, or to the mesh address of another node. It drops
// all others. It borrows the packets.
func (f *fabric) fromStack(pkts []packet.Packet) {
	t := f.tables()
	for i := range pkts {
		p := &pkts[i]
		f.metrics.fromStack.Add(uint64(len(p.IP)))
		if !hasIPHeader(p.IP) {
			f.drop(dropMalformed)
			continue
		}
		dst := packet.Dst(p.IP)
		if to := f.link(dst); to != nil {
			to.awaitReader(p.IP, len(p.IP))
			f.stackToLink(to, p)
		} else if t.inMesh(dst) && dst != t.Self {
			q := pkt{Packet: p.Take()}
			f.setOwnPathMTU(dst, &q)
			if !f.toNodes.add(&q) {
				f.toMesh(&q)
			}
			q.Release()
		} else {
			f.drop(dropNoRoute)
		}
	}
}

// hasIPHeader reports whether a packet is long enough for the fixed header of its IP version.
func hasIPHeader(ip []byte) bool {
	if len(ip) < header.IPv4MinimumSize {
		return false
	}
	return ip[0]>>4 != 6 || len(ip) >= header.IPv6MinimumSize
}

// stackToLink sends a packet of the stack to a task. The stack does not know the MTU of the task's device.
func (f *fabric) stackToLink(to *Link, p *packet.Packet) {
	if !to.needsFragments(p) {
		to.write(p)
		return
	}
	p.FinishChecksum()
	if !packet.Fragment(p.IP, to.cfg.MTU, to.write) {
		f.drop(dropNoBuffer)
	}
}

// needsFragments reports whether a packet is too large for the link's device. A TUN accepts packets above its MTU, but
// a veth does so only for super-packets.
func (l *Link) needsFragments(p *packet.Packet) bool {
	if l.dev.kind != Packet || l.cfg.MTU == 0 {
		return false
	}
	return len(p.IP) > l.cfg.MTU && p.Vnet.GSO() == unix.VIRTIO_NET_HDR_GSO_NONE
}

// A pkt is a packet on its way through the fabric.
type pkt struct {
	packet.Packet
	// mtu is the largest packet that the path to the other node carries; 0 stands for the mesh's MTU. fragment is true
	// if the packet must be fragmented for that. See fabric.setPathMTU.
	mtu      uint16
	fragment bool
	// queue is where the packet may wait for others to the same node, or nil if it must not wait.
	queue *sendQueue
}

// take moves the packet out of p, which is empty afterwards.
func (p *pkt) take() pkt { return pkt{Packet: p.Packet.Take(), mtu: p.mtu} }
