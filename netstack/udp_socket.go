package netstack

import (
	"cmp"
	"encoding/binary"
	"errors"
	"net"
	"net/netip"

	"golang.org/x/net/ipv4"
	"golang.org/x/net/ipv6"
	"golang.org/x/sys/unix"
)

const (
	// burstBuffer is the receive buffer that a UDP socket asks for, in bytes. A burst arrives faster than the node can
	// pass it on, so it waits here instead of in the task's socket. The kernel limits it to net.core.rmem_max.
	burstBuffer = 4 << 20
	// oobSize has room for two control messages: the count of drops, and the packet info.
	oobSize = 64
)

// udpSocket is a UDP socket of the host. It knows to which address of the host a datagram was sent.
type udpSocket struct {
	*net.UDPConn
	port *publishedPort
	v6   bool // an IPv6 socket, which may also get IPv4 datagrams
	// any is true if the socket is bound to no address. Then a reply must say from which address it comes.
	any   bool
	local netip.Addr // the address that it is bound to

	overflowed func(n uint32) // may be nil
	dropped    uint32         // the kernel's last count; only the reader uses it
}

// prepareForBursts enlarges the receive buffer, and tells overflowed how many datagrams still do not fit.
func (s *udpSocket) prepareForBursts(overflowed func(n uint32)) {
	s.overflowed = overflowed
	raw, err := s.SyscallConn()
	if err != nil {
		return
	}
	_ = raw.Control(func(fd uintptr) {
		if size, _ := unix.GetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_RCVBUF); size < burstBuffer {
			_ = unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_RCVBUF, burstBuffer)
		}
		_ = unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_RXQ_OVFL, 1)
	})
}

// countDrops reads the socket's count of drops, which comes first in a datagram's control messages unless it is zero.
func (s *udpSocket) countDrops(oob []byte) {
	if s.overflowed == nil || len(oob) < unix.CmsgLen(4) {
		return
	}
	h, data, _, err := unix.ParseOneSocketControlMessage(oob)
	if err != nil || h.Level != unix.SOL_SOCKET || h.Type != unix.SO_RXQ_OVFL {
		return
	}
	if total := binary.NativeEndian.Uint32(data); total != s.dropped {
		s.overflowed(total - s.dropped)
		s.dropped = total
	}
}

// closed reports whether Close was called. It makes no system call.
func (s *udpSocket) closed() bool {
	raw, err := s.SyscallConn()
	return err != nil || raw.Control(func(uintptr) {}) != nil
}

func (s *udpSocket) wantDestination() error {
	if s.v6 {
		return ipv6.NewPacketConn(s.UDPConn).SetControlMessage(ipv6.FlagDst, true)
	}
	return ipv4.NewPacketConn(s.UDPConn).SetControlMessage(ipv4.FlagDst, true)
}

// receive waits for a datagram, without holding memory meanwhile. The caller puts the chunk back.
func (s *udpSocket) receive() (chunk *[]byte, n int, from netip.AddrPort, local netip.Addr, err error) {
	var oob [oobSize]byte
	var oobn int
	var sa unix.Sockaddr
	chunk, n, err = readChunk(s.UDPConn, func(fd int, b []byte) (n int, err error) {
		n, oobn, _, sa, err = unix.Recvmsg(fd, b, oob[:], 0)
		return n, err
	})
	if err != nil {
		return nil, 0, from, local, err
	}
	s.countDrops(oob[:oobn])
	local = s.local
	if s.any {
		local = s.destination(oob[:oobn])
	}
	return chunk, n, addrPortOfSockaddr(sa), local, nil
}

// readChunk calls read with a chunk when the socket has a datagram, and holds no memory until then.
func readChunk(c *net.UDPConn, read func(fd int, b []byte) (int, error)) (chunk *[]byte, n int, err error) {
	raw, err := c.SyscallConn()
	if err != nil {
		return nil, 0, err
	}
	var readErr error
	err = raw.Read(func(fd uintptr) bool {
		chunk = chunks.Get().(*[]byte)
		n, readErr = read(int(fd), *chunk)
		for errors.Is(readErr, unix.EINTR) { // the poller would not report the same datagram again
			n, readErr = read(int(fd), *chunk)
		}
		if readErr != nil {
			chunks.Put(chunk)
		}
		return !errors.Is(readErr, unix.EAGAIN)
	})
	if err := cmp.Or(err, readErr); err != nil {
		return nil, 0, err
	}
	return chunk, n, nil
}

func addrPortOfSockaddr(sa unix.Sockaddr) netip.AddrPort {
	switch sa := sa.(type) {
	case *unix.SockaddrInet4:
		return netip.AddrPortFrom(netip.AddrFrom4(sa.Addr), uint16(sa.Port))
	case *unix.SockaddrInet6:
		a := netip.AddrFrom16(sa.Addr).Unmap()
		if a.IsLinkLocalUnicast() && a.Is6() && sa.ZoneId != 0 {
			if ifi, err := net.InterfaceByIndex(int(sa.ZoneId)); err == nil {
				a = a.WithZone(ifi.Name)
			}
		}
		return netip.AddrPortFrom(a, uint16(sa.Port))
	}
	return netip.AddrPort{}
}

func (s *udpSocket) destination(oob []byte) netip.Addr {
	var dst net.IP
	if s.v6 {
		var cm ipv6.ControlMessage
		if cm.Parse(oob) == nil {
			dst = cm.Dst
		}
	} else {
		var cm ipv4.ControlMessage
		if cm.Parse(oob) == nil {
			dst = cm.Dst
		}
	}
	a, _ := netip.AddrFromSlice(dst)
	return a.Unmap()
}

// reply sends a datagram to the client, from the address that the client has sent to.
func (s *udpSocket) reply(b []byte, c udpClient) {
	s.port.table.Load().traffic.addData(len(b), sentByServer)
	var oob []byte
	switch {
	case !s.any, !c.local.IsValid():
	case c.local.Is4(): // also on an IPv6 socket, which x/net's ControlMessage does not support
		oob = unix.PktInfo4(&unix.Inet4Pktinfo{Spec_dst: c.local.As4()})
	default:
		oob = unix.PktInfo6(&unix.Inet6Pktinfo{Addr: c.local.As16()})
	}
	_, _, _ = s.WriteMsgUDPAddrPort(b, oob, c.client) // a datagram may get lost
}
