package netstack

import (
	"fmt"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"gvisor.dev/gvisor/pkg/tcpip"
	"gvisor.dev/gvisor/pkg/tcpip/header"
	"gvisor.dev/gvisor/pkg/tcpip/network/ipv4"
	"gvisor.dev/gvisor/pkg/tcpip/network/ipv6"
	"gvisor.dev/gvisor/pkg/tcpip/stack"
	"gvisor.dev/gvisor/pkg/tcpip/transport/icmp"
	"gvisor.dev/gvisor/pkg/tcpip/transport/tcp"
	"gvisor.dev/gvisor/pkg/tcpip/transport/udp"

	"github.com/meshswarm/meshswarm/internal/budget"
)

const (
	nicID = 1
	// timeWait is far below 2 MSL: no packet between a stack and a task is older than two seconds. Otherwise a busy
	// published port would have tens of thousands of dead connections.
	timeWait = 2 * time.Second

	// An idle connection whose peer is gone ends after keepaliveIdle + keepaliveCount * keepaliveInterval = 10 min. So
	// it survives the sleep of a laptop, or the restart of a router. If there is unacknowledged data, the limit of
	// retransmissions ends it, after about 15 min as on Linux. There is no user timeout: that would also end
	// connections whose peer answers, but does not read for a while.
	keepaliveIdle     = 2 * time.Minute
	keepaliveInterval = time.Minute
	keepaliveCount    = 8
)

// ipStack is the gVisor stack with one NIC, which is connected to the fabric. The NIC is promiscuous, so a packet to
// any address may end here, and may spoof, so a connection may start from any address. The stack does not forward,
// because gVisor cannot combine that with promiscuous mode.
type ipStack struct {
	*stack.Stack
	link    *stackLink
	buffers *stackBuffers
	windows *shrunkWindows
	// inUse, which may be nil, reports whether a kernel socket or an earlier process has a connection.
	inUse func(Tuple) bool
	// closing is set before close aborts the endpoints.
	closing atomic.Bool
	// dialUDPMu is held from finding a free UDP port until it is taken.
	dialUDPMu sync.Mutex
	held      heldPorts[Tuple]

	mu  sync.Mutex
	own map[netip.Addr]struct{} // the addresses that the NIC has
}

func newIPStack(clock tcpip.Clock, link *stackLink, b *budget.Account) (*ipStack, error) {
	redirectedLog()
	windows := newShrunkWindows(clock, link.Deliver)
	link.acks.clock, link.windows = clock, windows
	s := stack.New(stack.Options{
		Clock:            clock,
		NetworkProtocols: []stack.NetworkProtocolFactory{spoofing(ipv4.NewProtocol), spoofing(ipv6.NewProtocol)},
		TransportProtocols: []stack.TransportProtocolFactory{
			tcp.NewProtocolProbe(windows.observe),
			udp.NewProtocol,
			icmp.NewProtocol4,
			icmp.NewProtocol6,
		},
	})
	ip := &ipStack{Stack: s, link: link, windows: windows, own: make(map[netip.Addr]struct{})}
	ip.buffers = newStackBuffers(b, clock)
	if err := ip.configure(); err != nil {
		s.Destroy()
		return nil, err
	}
	return ip, nil
}

func (ip *ipStack) configure() error {
	if err := ip.configureTCP(); err != nil {
		return err
	}
	if err := ip.CreateNIC(nicID, ip.link); err != nil {
		return fmt.Errorf("create the stack's NIC: %s", err)
	}
	if err := ip.SetPromiscuousMode(nicID, true); err != nil {
		return fmt.Errorf("set promiscuous mode: %s", err)
	}
	if err := ip.SetSpoofing(nicID, true); err != nil {
		return fmt.Errorf("set spoofing: %s", err)
	}
	ip.SetRouteTable([]tcpip.Route{
		{Destination: header.IPv4EmptySubnet, NIC: nicID},
		{Destination: header.IPv6EmptySubnet, NIC: nicID},
	})
	return nil
}

func (ip *ipStack) configureTCP() error {
	sack := tcpip.TCPSACKEnabled(true)
	// The largest receive buffer decides the scale of windows. For all other sizes see connBuffers.
	send := tcpip.TCPSendBufferSizeRangeOption{Min: tcp.MinBufferSize, Default: firstSendBuffer, Max: maxTCPBuffer}
	receive := tcpip.TCPReceiveBufferSizeRangeOption{
		Min: tcp.MinBufferSize, Default: firstReceiveBuffer, Max: maxTCPBuffer,
	}
	moderate := tcpip.TCPModerateReceiveBufferOption(true)
	wait := tcpip.TCPTimeWaitTimeoutOption(timeWait)
	// RACK makes gVisor's sender take reordering for loss (gVisor issue 9778); SACK recovery is what it does well.
	// RACK can also stop a connection for good. Its tail loss probe replaces the retransmission timer, and gVisor sets
	// that timer again only if it counts packets in flight. After a recovery the count can be zero while data is
	// unacknowledged. If the probe is lost then, nothing is ever sent again.
	recovery := tcpip.TCPRecovery(0)
	// gVisor delays acknowledgements as Linux does, so a task that writes header and body apart with Nagle's algorithm
	// would wait 40 ms in every response. delayedAcks leaves such connections alone.
	delay := tcpip.TCPDelayedACKEnabled(false)

	options := []tcpip.SettableTransportProtocolOption{&sack, &send, &receive, &moderate, &wait, &recovery, &delay}
	for _, opt := range options {
		if err := ip.SetTransportProtocolOption(tcp.ProtocolNumber, opt); err != nil {
			return fmt.Errorf("set TCP option %T: %s", opt, err)
		}
	}
	return nil
}

// setAddrs gives the NIC these addresses. The owners of connections and listeners on other addresses must close them.
func (ip *ipStack) setAddrs(want map[netip.Addr]struct{}) error {
	ip.mu.Lock()
	defer ip.mu.Unlock()
	for a := range ip.own {
		if _, ok := want[a]; ok {
			continue
		}
		if err := ip.RemoveAddress(nicID, a); err != nil {
			return fmt.Errorf("remove address %s: %s", a, err)
		}
		delete(ip.own, a)
	}
	for a := range want {
		if _, ok := ip.own[a]; ok {
			continue
		}
		pa := tcpip.ProtocolAddress{Protocol: protocolOf(a), AddressWithPrefix: tcpip.FullPrefix(a)}
		if err := ip.AddProtocolAddress(nicID, pa, stack.AddressProperties{}); err != nil {
			return fmt.Errorf("add address %s: %s", a, err)
		}
		ip.own[a] = struct{}{}
	}
	return nil
}

// has reports whether a is one of the stack's own addresses.
func (ip *ipStack) has(a netip.Addr) bool {
	ip.mu.Lock()
	defer ip.mu.Unlock()
	_, ok := ip.own[a]
	return ok
}

// abortAll resets all connections, and wakes those that wait for them.
func (ip *ipStack) abortAll() {
	for _, ep := range ip.RegisteredEndpoints() {
		ep.Abort()
	}
}

// close ends all connections and waits for the stack's goroutines.
func (ip *ipStack) close() {
	ip.closing.Store(true)
	ip.windows.close()
	ip.Destroy()
}

func protocolOf(a netip.Addr) tcpip.NetworkProtocolNumber {
	if a.Is4() {
		return ipv4.ProtocolNumber
	}
	return ipv6.ProtocolNumber
}

func fullAddr(ap netip.AddrPort) tcpip.FullAddress {
	return tcpip.FullAddress{NIC: nicID, Addr: ap.Addr(), Port: ap.Port()}
}
