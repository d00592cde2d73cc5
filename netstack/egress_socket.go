package netstack

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/meshswarm/meshswarm/netstack/packet"
)

// egressSocket is a UDP socket of the host that represents a task's socket: it has the same address for all
// destinations.
type egressSocket interface {
	// send returns an *icmpError if there was one, which may be about an earlier datagram.
	send(b []byte, to netip.AddrPort) error
	// next waits for a datagram and returns it in a chunk, which the caller puts back. It returns an *icmpError if an
	// earlier datagram did not arrive.
	next() (chunk *[]byte, n int, from netip.AddrPort, err error)
	LocalAddr() net.Addr
	Close() error
}

// portOf returns the port of a socket, or 0 if it has no UDP address.
func portOf(s egressSocket) uint16 {
	if a, ok := s.LocalAddr().(*net.UDPAddr); ok {
		return uint16(a.Port)
	}
	return 0
}

// icmpError is an ICMP error from outside about a datagram to an address.
type icmpError struct {
	to        netip.AddrPort
	typ, code uint8
}

func (u *icmpError) Error() string {
	return fmt.Sprintf("%s is unreachable (ICMP type %d, code %d)", u.to, u.typ, u.code)
}

func openEgressSocket(ctx context.Context, p *proxy, task netip.Addr) (egressSocket, error) {
	network := "udp4"
	if task.Is6() {
		network = "udp6"
	}
	pc, err := p.outside.ListenPacket(ctx, network)
	if err != nil {
		return nil, err
	}
	if u, ok := pc.(*net.UDPConn); ok {
		s := &hostEgressSocket{UDPConn: u, v6: task.Is6()}
		s.prepareForBursts(func(n uint32) { p.overflowed(p.tables().serviceOf(task), n) })
		return s, nil
	}
	return otherEgressSocket{pc, task.Is6()}, nil
}

// enableErrors is the Control of sockets that report ICMP errors about their datagrams.
func enableErrors(network string, c syscall.RawConn) error {
	var err error
	if cerr := c.Control(func(fd uintptr) {
		if network == "udp6" {
			err = unix.SetsockoptInt(int(fd), unix.IPPROTO_IPV6, unix.IPV6_RECVERR, 1)
		} else {
			err = unix.SetsockoptInt(int(fd), unix.IPPROTO_IP, unix.IP_RECVERR, 1)
		}
	}); cerr != nil {
		return cerr
	}
	return err
}

// hostEgressSocket is the egressSocket for a UDP socket of the kernel, which also reports ICMP errors.
type hostEgressSocket struct{ udpSocket }

// send repeats the datagram if the kernel has reported the error of an earlier one instead of sending it. Then it
// returns that error.
func (s *hostEgressSocket) send(b []byte, to netip.AddrPort) error {
	var earlier error
	for range 4 {
		_, err := s.WriteToUDPAddrPort(b, to)
		if err == nil {
			return earlier
		}
		if icmp := s.nextError(); icmp != nil {
			err = icmp
		}
		earlier = err
	}
	return earlier
}

func (s *hostEgressSocket) next() (*[]byte, int, netip.AddrPort, error) {
	var err error
	for range 16 { // send may have taken the error from the queue already
		var chunk *[]byte
		var n int
		var from netip.AddrPort
		chunk, n, from, _, err = s.receive()
		if err == nil || errors.Is(err, net.ErrClosed) {
			return chunk, n, from, err
		}
		if icmp := s.nextError(); icmp != nil {
			err = icmp
			break
		}
	}
	return nil, 0, netip.AddrPort{}, err
}

// nextError takes an ICMP error from the socket's queue (ip(7), IP_RECVERR). It returns nil if there is none.
func (s *hostEgressSocket) nextError() *icmpError {
	raw, err := s.SyscallConn()
	if err != nil {
		return nil
	}
	var icmp *icmpError
	_ = raw.Control(func(fd uintptr) {
		var oob [256]byte
		for icmp == nil {
			_, oobn, _, sa, err := unix.Recvmsg(int(fd), nil, oob[:], unix.MSG_ERRQUEUE|unix.MSG_DONTWAIT)
			if err != nil {
				return
			}
			icmp = parseError(oob[:oobn], addrPortOfSockaddr(sa))
		}
	})
	return icmp
}

func parseError(oob []byte, to netip.AddrPort) *icmpError {
	msgs, err := unix.ParseSocketControlMessage(oob)
	if err != nil {
		return nil
	}
	for _, m := range msgs {
		if !isExtendedError(m) {
			continue
		}
		if errno := binary.NativeEndian.Uint32(m.Data); errno == uint32(unix.EMSGSIZE) {
			continue // the kernel fragments the next datagram itself
		}
		if origin := m.Data[4]; origin == unix.SO_EE_ORIGIN_ICMP || origin == unix.SO_EE_ORIGIN_ICMP6 {
			return &icmpError{to: to, typ: m.Data[5], code: m.Data[6]}
		}
	}
	return nil
}

// isExtendedError reports whether a control message holds a struct sock_extended_err (IP_RECVERR in ip(7)).
func isExtendedError(m unix.SocketControlMessage) bool {
	const size = 16
	v4 := m.Header.Level == unix.IPPROTO_IP && m.Header.Type == unix.IP_RECVERR
	v6 := m.Header.Level == unix.IPPROTO_IPV6 && m.Header.Type == unix.IPV6_RECVERR
	return (v4 || v6) && len(m.Data) >= size
}

// otherEgressSocket is the socket of an Egress other than the host's. An error together with an address means "port
// unreachable".
type otherEgressSocket struct {
	net.PacketConn
	v6 bool
}

func (s otherEgressSocket) send(b []byte, to netip.AddrPort) error {
	_, err := s.WriteTo(b, net.UDPAddrFromAddrPort(to))
	return err
}

func (s otherEgressSocket) next() (*[]byte, int, netip.AddrPort, error) {
	chunk := chunks.Get().(*[]byte)
	n, from, err := s.ReadFrom(*chunk)
	var at netip.AddrPort
	if u, ok := from.(*net.UDPAddr); ok {
		at = u.AddrPort()
	}
	if err == nil {
		return chunk, n, at, nil
	}
	chunks.Put(chunk)
	if at.IsValid() {
		typ, code := packet.PortUnreachable.Codes(s.v6)
		err = &icmpError{to: at, typ: typ, code: code}
	}
	return nil, 0, netip.AddrPort{}, err
}
