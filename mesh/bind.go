package mesh

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"strconv"
	"sync"
	"sync/atomic"
	"syscall"

	"golang.org/x/sys/unix"
	"golang.zx2c4.com/wireguard/conn"
)

// endpoint is a peer's address, and the address of this machine that the peer sends to: a NAT or firewall in front of
// the peer lets only answers from there through.
type endpoint struct {
	addr  netip.AddrPort
	local netip.Addr  // zero: the kernel chooses
	stale atomic.Bool // packets from local do not get through any more
}

var _ conn.Endpoint = (*endpoint)(nil)

// ClearSrc lets the kernel choose the address of this machine, until the peer sends again.
func (e *endpoint) ClearSrc()           { e.stale.Store(true) }
func (e *endpoint) SrcToString() string { return e.SrcIP().String() }
func (e *endpoint) SrcIP() netip.Addr {
	if e.stale.Load() {
		return netip.Addr{}
	}
	return e.local
}
func (e *endpoint) DstToString() string { return e.addr.String() }
func (e *endpoint) DstIP() netip.Addr   { return e.addr.Addr() }
func (e *endpoint) DstToBytes() []byte {
	b, _ := e.addr.MarshalBinary()
	return b
}

// Sockets returns the socket that an earlier process has left for an address, or else the result of open.
type Sockets func(network, addr string, open func() (net.PacketConn, error)) (net.PacketConn, error)

// bind is the mesh's conn.Bind: UDP on exactly one address, or on all.
type bind struct {
	listen   netip.AddrPort
	offloads Offloads
	logger   *slog.Logger
	sockets  Sockets // nil: none are inherited

	mu     sync.RWMutex
	v4, v6 *socket
}

var _ conn.Bind = (*bind)(nil)

func newBind(listen netip.AddrPort, offloads Offloads, logger *slog.Logger) *bind {
	return &bind{
		listen:   netip.AddrPortFrom(listen.Addr().Unmap(), listen.Port()),
		offloads: offloads,
		logger:   logger,
	}
}

// BatchSize returns the maximum number of datagrams of a call.
func (b *bind) BatchSize() int { return conn.IdealBatchSize }

// Open listens on port, or on the configured port if that is 0. It returns the port that it has bound.
func (b *bind) Open(port uint16) ([]conn.ReceiveFunc, uint16, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if port == 0 {
		port = b.listen.Port()
	}
	if b.v4 != nil || b.v6 != nil {
		return nil, 0, conn.ErrBindAlreadyOpen
	}
	addr := b.listen.Addr()
	var err error
	switch {
	case addr.IsUnspecified():
		port, err = b.openBoth(port)
	case addr.Is4():
		b.v4, port, err = b.open("udp4", addr, port)
	default:
		b.v6, port, err = b.open("udp6", addr, port)
	}
	if err != nil {
		return nil, 0, err
	}
	var fns []conn.ReceiveFunc
	for _, s := range []*socket{b.v4, b.v6} {
		if s != nil {
			fns = append(fns, s.receive)
		}
	}
	return fns, port, nil
}

// openBoth listens on all addresses. A machine may have one family only.
func (b *bind) openBoth(port uint16) (uint16, error) {
	const attempts = 20 // a free port of one family may be taken in the other
	for n := 1; ; n++ {
		v4, got, err := b.open("udp4", netip.IPv4Unspecified(), port)
		if err != nil && !errors.Is(err, syscall.EAFNOSUPPORT) {
			return 0, err
		}
		if err != nil {
			got = port
		}
		v6, got6, err := b.open("udp6", netip.IPv6Unspecified(), got)
		switch {
		case err == nil:
			b.v4, b.v6 = v4, v6
			return got6, nil
		case v4 != nil && (errors.Is(err, syscall.EAFNOSUPPORT) || errors.Is(err, syscall.EADDRNOTAVAIL)):
			b.v4 = v4
			return got, nil
		}
		if v4 != nil {
			v4.close()
		}
		if port != 0 || n == attempts || !errors.Is(err, syscall.EADDRINUSE) {
			return 0, err
		}
	}
}

func (b *bind) open(network string, addr netip.Addr, port uint16) (*socket, uint16, error) {
	lc := net.ListenConfig{Control: func(_, _ string, c syscall.RawConn) error { return c.Control(setOptions) }}
	at := net.JoinHostPort(addr.String(), strconv.Itoa(int(port)))
	open := func() (net.PacketConn, error) { return lc.ListenPacket(context.Background(), network, at) }
	var pc net.PacketConn
	var err error
	if b.sockets == nil {
		pc, err = open()
	} else {
		pc, err = b.sockets(network, at, open)
	}
	if err != nil {
		return nil, 0, fmt.Errorf("listen on UDP %s: %w", netip.AddrPortFrom(addr, port), err)
	}
	uc := pc.(*net.UDPConn)
	s, err := newSocket(uc, network == "udp6", b.logger)
	if err != nil {
		uc.Close()
		return nil, 0, err
	}
	if addr.IsUnspecified() {
		_ = s.raw.Control(reportLocal) // without it the kernel chooses the address for answers
	}
	b.offloads.apply(s)
	return s, uint16(uc.LocalAddr().(*net.UDPAddr).Port), nil
}

// socketBuffer is the requested size of a socket's buffers, in bytes. The kernel limits it.
const socketBuffer = 4 << 20

// reportLocal makes the kernel report the address that each datagram was sent to.
func reportLocal(fd uintptr) {
	_ = unix.SetsockoptInt(int(fd), unix.IPPROTO_IP, unix.IP_PKTINFO, 1)
	_ = unix.SetsockoptInt(int(fd), unix.IPPROTO_IPV6, unix.IPV6_RECVPKTINFO, 1)
}

// setOptions sets options that the kernel may refuse without harm.
func setOptions(fd uintptr) {
	for _, o := range []int{unix.SO_RCVBUF, unix.SO_SNDBUF, unix.SO_RCVBUFFORCE, unix.SO_SNDBUFFORCE} {
		_ = unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, o, socketBuffer)
	}
	_ = unix.SetsockoptInt(int(fd), unix.IPPROTO_UDP, unix.UDP_GRO, 1)
	// No datagram is fragmented, not by routers either: they report the path's MTU (see Mesh.MTU). If they do not, the
	// Device has to notice that large packets are lost.
	_ = unix.SetsockoptInt(int(fd), unix.IPPROTO_IP, unix.IP_MTU_DISCOVER, unix.IP_PMTUDISC_DO)
	_ = unix.SetsockoptInt(int(fd), unix.IPPROTO_IPV6, unix.IPV6_MTU_DISCOVER, unix.IPV6_PMTUDISC_DO)
}

// Close stops listening; all receivers return.
func (b *bind) Close() error {
	b.mu.Lock()
	defer b.mu.Unlock()
	var errs []error
	for _, s := range []*socket{b.v4, b.v6} {
		if s != nil {
			errs = append(errs, s.close())
		}
	}
	b.v4, b.v6 = nil, nil
	return errors.Join(errs...)
}

// Send sends datagrams to one peer.
func (b *bind) Send(bufs [][]byte, ep conn.Endpoint) error {
	e, ok := ep.(*endpoint)
	if !ok {
		return conn.ErrWrongEndpointType
	}
	b.mu.RLock()
	s := b.v4
	if e.addr.Addr().Is6() {
		s = b.v6
	}
	b.mu.RUnlock()
	if s == nil {
		return fmt.Errorf("send to %s: %w", e.addr, syscall.EAFNOSUPPORT)
	}
	return s.send(bufs, e)
}

// SetMark is not used by the mesh.
func (b *bind) SetMark(uint32) error { return nil }

// ParseEndpoint parses address:port.
func (b *bind) ParseEndpoint(s string) (conn.Endpoint, error) {
	a, err := netip.ParseAddrPort(s)
	if err != nil {
		return nil, err
	}
	return &endpoint{addr: netip.AddrPortFrom(a.Addr().Unmap(), a.Port())}, nil
}
