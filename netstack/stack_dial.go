package netstack

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"net/netip"
	"sync"

	"gvisor.dev/gvisor/pkg/tcpip"
	"gvisor.dev/gvisor/pkg/tcpip/stack"
	"gvisor.dev/gvisor/pkg/tcpip/transport/tcp"
	"gvisor.dev/gvisor/pkg/tcpip/transport/udp"
	"gvisor.dev/gvisor/pkg/waiter"
)

const (
	// dialPorts is how many source ports are tried.
	dialPorts     = 16
	firstPort     = 16384
	stackBacklog  = 1024
	maxSourcePort = 1<<16 - 1
	// udpBuffer is the size of a UDP socket's receive buffer.
	udpBuffer = 512 << 10
)

var errPortTaken = errors.New("the source port is in use")

// dialTCP connects from src to dst in the stack. If the port of src is zero, or in use for dst, it chooses one.
//
// gVisor's own choice would use each source port of an address for one connection only. Here two connections can share
// it if they have different destinations, as on Linux.
func (ip *ipStack) dialTCP(ctx context.Context, src, dst netip.AddrPort) (*stackConn, error) {
	return fromFreePort(src, func(src netip.AddrPort) (*stackConn, error) { return ip.dialTCPOnce(ctx, src, dst) })
}

// fromFreePort calls dial with src, and with other ports if that of src is zero or taken.
func fromFreePort[C any](src netip.AddrPort, dial func(src netip.AddrPort) (C, error)) (c C, err error) {
	for attempt := range dialPorts {
		if attempt > 0 || src.Port() == 0 {
			src = netip.AddrPortFrom(src.Addr(), randomPort())
		}
		if c, err = dial(src); !errors.Is(err, errPortTaken) {
			break
		}
	}
	return c, err
}

func randomPort() uint16 { return uint16(firstPort + rand.IntN(maxSourcePort-firstPort+1)) }

func (ip *ipStack) dialTCPOnce(ctx context.Context, src, dst netip.AddrPort) (*stackConn, error) {
	if ip.inUse != nil && ip.inUse(Tuple{Local: src, Remote: dst}) {
		return nil, fmt.Errorf("bind to %s: %w", src, errPortTaken)
	}
	wq := new(waiter.Queue)
	ep, err := ip.NewEndpoint(tcp.ProtocolNumber, protocolOf(dst.Addr()), wq)
	if err != nil {
		return nil, stackError("open socket", err)
	}
	ep.SocketOptions().SetReuseAddress(true)
	setKeepalive(ep)
	entry, ready := waiter.NewChannelEntry(waiter.WritableEvents | waiter.EventHUp | waiter.EventErr)
	wq.EventRegister(&entry)
	defer wq.EventUnregister(&entry)

	if err := ep.Bind(fullAddr(src)); err != nil {
		ep.Close()
		return nil, stackError("bind to "+src.String(), err)
	}
	err = ep.Connect(fullAddr(dst))
	// The check follows Connect, which registers the endpoint. Otherwise close could miss it, and then wait for it.
	if ip.closing.Load() {
		ep.Abort()
		return nil, fmt.Errorf("connect to %s: %w", dst, net.ErrClosed)
	}
	if _, started := err.(*tcpip.ErrConnectStarted); started {
		select {
		case <-ctx.Done():
			ep.Close()
			return nil, fmt.Errorf("connect to %s: %w", dst, context.Cause(ctx))
		case <-ready:
			err = nil
			if n, _ := ep.GetSockOptInt(tcpip.ReceiveQueueSizeOption); n == 0 { // else a reset waits behind the data
				err = ep.LastError()
			}
		}
	}
	if err != nil {
		ep.Close()
		return nil, stackError("connect to "+dst.String(), err)
	}
	return newStackConn(ip.buffers, wq, ep), nil
}

// stackError turns gVisor's error into a Go error. It is errPortTaken if the port is in use.
func stackError(doing string, err tcpip.Error) error {
	switch err.(type) {
	case *tcpip.ErrPortInUse, *tcpip.ErrBadLocalAddress, *tcpip.ErrDuplicateAddress:
		return fmt.Errorf("%s: %w (%s)", doing, errPortTaken, err)
	case *tcpip.ErrConnectionRefused:
		return fmt.Errorf("%s: %w", doing, errRefused)
	}
	return fmt.Errorf("%s: %s", doing, err)
}

var errRefused = errors.New("connection refused")

// dialUDP opens a connected UDP socket from src to dst. If src's port is zero, it chooses one that is free for dst.
//
// Otherwise src identifies a client, which may have several sockets to dst: see stackPacketConn.claimAnswers.
func (ip *ipStack) dialUDP(src, dst netip.AddrPort) (*stackPacketConn, error) {
	ip.dialUDPMu.Lock()
	defer ip.dialUDPMu.Unlock()
	return fromFreePort(src, func(local netip.AddrPort) (*stackPacketConn, error) {
		portChosen := local != src
		if portChosen && !ip.isFreeUDP(local, dst) {
			return nil, fmt.Errorf("bind to %s: %w", local, errPortTaken)
		}
		return ip.openUDP(local, dst)
	})
}

// isFreeUDP reports whether no other client expects the datagrams from remote to local, in this process or an earlier
// one.
func (ip *ipStack) isFreeUDP(local, remote netip.AddrPort) bool {
	t := Tuple{UDP: true, Local: local, Remote: remote}
	// The order matters, because a port is held before it is closed.
	if ip.udpReceiver(local, remote) != nil || ip.held.has(heldAs(t)) {
		return false
	}
	return ip.inUse == nil || !ip.inUse(t)
}

// udpReceiver returns the endpoint that gets the datagrams from remote to local, or nil.
func (ip *ipStack) udpReceiver(local, remote netip.AddrPort) tcpip.Endpoint {
	id := stack.TransportEndpointID{Local: local, Remote: remote}
	ep, _ := ip.FindTransportEndpoint(protocolOf(local.Addr()), udp.ProtocolNumber, id, nicID).(tcpip.Endpoint)
	return ep
}

// openUDP binds a UDP socket to local, and connects it to remote if that is valid.
func (ip *ipStack) openUDP(local, remote netip.AddrPort) (*stackPacketConn, error) {
	wq := new(waiter.Queue)
	ep, err := ip.NewEndpoint(udp.ProtocolNumber, protocolOf(local.Addr()), wq)
	if err != nil {
		return nil, stackError("open socket", err)
	}
	// Connected sockets may share a port. Unlike for TCP, gVisor allows that even if they have the same destination.
	ep.SocketOptions().SetReuseAddress(remote.IsValid())
	// Otherwise gVisor gives every datagram the ID 0, and the receiver joins fragments of different ones.
	if err := ep.SetSockOptInt(tcpip.MTUDiscoverOption, int(tcpip.PMTUDiscoveryDont)); err != nil {
		ep.Close()
		return nil, stackError("allow fragments", err)
	}
	if err := ep.Bind(fullAddr(local)); err != nil {
		ep.Close()
		return nil, stackError("bind to "+local.String(), err)
	}
	if remote.IsValid() {
		if err := ep.Connect(fullAddr(remote)); err != nil {
			ep.Close()
			return nil, stackError("connect to "+remote.String(), err)
		}
	}
	ep.SocketOptions().SetReceiveBufferSize(udpBuffer, true)
	return newStackPacketConn(ip, wq, ep, Tuple{UDP: true, Local: local, Remote: remote}), nil
}

// stackListener is a TCP listener of the stack.
type stackListener struct {
	buffers *stackBuffers
	ep      tcpip.Endpoint
	wq      *waiter.Queue
	addr    netip.AddrPort
	once    sync.Once
	done    chan struct{}
}

func (ip *ipStack) listenTCP(at netip.AddrPort) (*stackListener, error) {
	wq := new(waiter.Queue)
	ep, err := ip.NewEndpoint(tcp.ProtocolNumber, protocolOf(at.Addr()), wq)
	if err != nil {
		return nil, stackError("open socket", err)
	}
	ep.SocketOptions().SetReuseAddress(true)
	if err := ep.Bind(fullAddr(at)); err != nil {
		ep.Close()
		return nil, stackError("bind to "+at.String(), err)
	}
	if err := ep.Listen(stackBacklog); err != nil {
		ep.Close()
		return nil, stackError("listen on "+at.String(), err)
	}
	return &stackListener{buffers: ip.buffers, ep: ep, wq: wq, addr: at, done: make(chan struct{})}, nil
}

// Accept implements net.Listener.
func (l *stackListener) Accept() (net.Conn, error) {
	entry, ready := waiter.NewChannelEntry(waiter.ReadableEvents | waiter.EventHUp | waiter.EventErr)
	l.wq.EventRegister(&entry)
	defer l.wq.EventUnregister(&entry)
	for {
		ep, wq, err := l.ep.Accept(nil)
		if err == nil {
			setKeepalive(ep)
			return newStackConn(l.buffers, wq, ep), nil
		}
		if _, ok := err.(*tcpip.ErrWouldBlock); !ok {
			return nil, fmt.Errorf("accept on %s: %w (%s)", l.addr, net.ErrClosed, err)
		}
		select {
		case <-l.done:
			return nil, fmt.Errorf("accept on %s: %w", l.addr, net.ErrClosed)
		case <-ready:
		}
	}
}

// Close implements net.Listener. Accepted connections stay open.
func (l *stackListener) Close() error {
	l.once.Do(func() {
		close(l.done)
		l.ep.Close()
	})
	return nil
}

// Addr implements net.Listener.
func (l *stackListener) Addr() net.Addr { return net.TCPAddrFromAddrPort(l.addr) }
