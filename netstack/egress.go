package netstack

import (
	"context"
	"math"
	"net"
	"net/netip"
	"syscall"
	"time"

	"gvisor.dev/gvisor/pkg/tcpip/transport/icmp"
	"gvisor.dev/gvisor/pkg/tcpip/transport/tcp"
	"gvisor.dev/gvisor/pkg/tcpip/transport/udp"

	"github.com/meshswarm/meshswarm/internal/ipaddr"
	"github.com/meshswarm/meshswarm/netstack/firewall"
	"github.com/meshswarm/meshswarm/netstack/packet"
)

// Egress connects to addresses outside of the overlay networks.
type Egress interface {
	// DialContext connects to an address; network is "tcp" or "udp". A *net.TCPConn or *net.UDPConn is handled with the
	// least overhead.
	DialContext(ctx context.Context, network string, to netip.AddrPort) (net.Conn, error)
	// ListenPacket opens a socket that can send datagrams to any address, and receive the answers; network is "udp4" or
	// "udp6". A *net.UDPConn is handled with the least overhead.
	ListenPacket(ctx context.Context, network string) (net.PacketConn, error)
}

// hostDialer is the Egress that uses sockets of this process.
type hostDialer struct{}

func (hostDialer) DialContext(ctx context.Context, network string, to netip.AddrPort) (net.Conn, error) {
	d := net.Dialer{KeepAliveConfig: hostKeepalive}
	return d.DialContext(ctx, network, to.String())
}

func (hostDialer) ListenPacket(ctx context.Context, network string) (net.PacketConn, error) {
	lc := net.ListenConfig{
		Control: func(network, _ string, c syscall.RawConn) error { return enableErrors(network, c) },
	}
	return lc.ListenPacket(ctx, network, ":0")
}

const (
	// taskUDPShare is how many UDP sockets a task keeps when the table is full.
	taskUDPShare = 512
	// egressDialTimeout is how long a destination may take to accept. The task's SYNs are not answered meanwhile.
	egressDialTimeout = 30 * time.Second
)

// egressProxy carries what tasks send to the outside. gVisor ends the task's connection, and an ordinary socket of this
// process continues it.
type egressProxy struct {
	ip      *ipStack
	tables  func() *tables
	outside *portShares
	run     *proxyRun

	tcp      *tcp.Forwarder
	udp      *egressUDP
	attempts *attempts
	pings    *pinger
	flows    flowSet[egressFlow]
}

// egressFlow has what a task's TCP connection depends on.
type egressFlow struct {
	task netip.Addr
	to   netip.AddrPort
	pass firewall.Pass
}

func newEgressProxy(run *proxyRun) *egressProxy {
	e := &egressProxy{
		ip: run.ip, tables: run.proxy.tables, outside: newPortShares(run.proxy.outside), run: run,
		attempts: newAttempts(attemptLimits{maxDestinationAttempts, maxTaskAttempts, maxAttempts}),
		udp:      newEgressUDP(run),
	}
	const unlimited = math.MaxInt // the forwarder would drop an admitted SYN without a word
	e.tcp = tcp.NewForwarder(run.ip.Stack, firstReceiveBuffer, unlimited, e.forwardTCP)
	e.pings = newPinger(run)
	return e
}

// start handles the packets that belong to no socket of the stack. If a handler returns false, gVisor answers: a TCP
// segment with a reset, a datagram with "port unreachable".
func (e *egressProxy) start() {
	e.ip.SetTransportProtocolHandler(tcp.ProtocolNumber, e.handleTCP)
	e.ip.SetTransportProtocolHandler(udp.ProtocolNumber, e.handleUDP)
	e.ip.SetTransportProtocolHandler(icmp.ProtocolNumber4, e.handleICMP)
	e.ip.SetTransportProtocolHandler(icmp.ProtocolNumber6, e.handleICMP)
}

// apply ends the connections of tasks that are no longer here, or whose network has become internal.
func (e *egressProxy) apply(t *tables) {
	stays := func(task netip.Addr) bool {
		task = ipaddr.Origin(task)
		n := t.networkOf(task)
		if n == nil || n.Internal {
			return false
		}
		_, known := t.endpoints[task]
		return known
	}
	e.flows.retain(func(f egressFlow) bool { return stays(f.task) })
	e.udp.endIf(func(m *udpMapping) bool { return !stays(m.task.Addr()) })
}

func (e *egressProxy) close() {
	e.flows.close()
	e.udp.close()
	e.pings.close()
}

// mayLeaveIPv6Only applies the extra rules for a machine without IPv4: tasks must not reach its cloud's metadata
// service over IPv6, nor use its NAT64 to reach an IPv4 address that mayLeave refuses.
func (e *egressProxy) mayLeaveIPv6Only(src, dst netip.Addr) bool {
	uplink := e.run.proxy.uplink
	if dst.Is4() || !uplink.isIPv6Only() {
		return true
	}
	if ipaddr.IsMetadata(dst) {
		return false
	}
	inner, translated := uplink.nat64().ToIPv4(dst)
	return !translated || mayLeave(e.tables(), src, inner)
}

// mayLeave reports whether src is in a network that is not internal, and dst is a unicast address outside of that
// network. Subnets of other overlay networks count as outside, but the addresses of the stack itself do not.
func mayLeave(t *tables, src, dst netip.Addr) bool {
	if ipaddr.Origin(dst) != dst {
		return false // such an address serves only as a source
	}
	src = ipaddr.Origin(src)
	n := t.networkOf(src)
	if n == nil || n.Internal || t.inMesh(src) {
		return false
	}
	if _, gateway := t.gateways[src]; gateway {
		return false
	}
	return packet.IsRemote(dst, func(a netip.Addr) bool {
		return t.networkOf(a) == n || t.gateways[a] != nil || a == t.Self
	})
}

// isOutside reports whether a is the address of another machine, outside all overlay networks and the mesh.
func isOutside(t *tables, a netip.Addr) bool {
	return packet.IsRemote(a, func(a netip.Addr) bool { return t.inMesh(a) || t.networkOf(a) != nil })
}
