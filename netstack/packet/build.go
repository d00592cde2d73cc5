package packet

import (
	"encoding/binary"
	"net/netip"

	"golang.org/x/sys/unix"
)

// AppendHeader appends an IP header without options, for n bytes of payload.
func AppendHeader(b []byte, src, dst netip.Addr, proto uint8, n int) []byte {
	if src.Is6() {
		b = append(b, 0x60, 0, 0, 0)
		b = binary.BigEndian.AppendUint16(b, uint16(n))
		b = append(b, proto, 64)
		return append(append(b, src.AsSlice()...), dst.AsSlice()...)
	}
	at := len(b)
	b = append(b, 0x45, 0)
	b = binary.BigEndian.AppendUint16(b, uint16(ipv4Len+n))
	b = append(b, 0, 0, ipv4DF, 0, 64, proto, 0, 0)
	b = append(append(b, src.AsSlice()...), dst.AsSlice()...)
	setIPv4Sum(b[at:])
	return b
}

// Build returns a packet with n undefined bytes of payload, and that payload. It returns false if there is no buffer.
func Build(src, dst netip.Addr, proto uint8, n int) (p Packet, payload []byte, ok bool) {
	hlen := ipv4Len
	if src.Is6() {
		hlen = ipv6Len
	}
	p, ok = New(hlen + n)
	if !ok {
		return Packet{}, nil, false
	}
	AppendHeader(p.IP[:0], src, dst, proto, n)
	return p, p.IP[hlen:], true
}

// NewTCP returns a TCP segment without data.
func NewTCP(src, dst netip.AddrPort, seq, ack uint32, flags uint8) (Packet, bool) {
	p, t, ok := Build(src.Addr(), dst.Addr(), unix.IPPROTO_TCP, tcpLen)
	if !ok {
		return Packet{}, false
	}
	clear(t)
	binary.BigEndian.PutUint16(t, src.Port())
	binary.BigEndian.PutUint16(t[2:], dst.Port())
	binary.BigEndian.PutUint32(t[4:], seq)
	binary.BigEndian.PutUint32(t[8:], ack)
	t[12], t[13] = tcpLen/4<<4, flags
	binary.BigEndian.PutUint16(t[16:], ^sum(t, pseudoSum(p.IP, unix.IPPROTO_TCP, tcpLen)))
	return p, true
}

// NewUDP returns a datagram with a partial checksum.
func NewUDP(src, dst netip.AddrPort, payload []byte) (Packet, bool) {
	p, u, ok := Build(src.Addr(), dst.Addr(), unix.IPPROTO_UDP, udpLen+len(payload))
	if !ok {
		return Packet{}, false
	}
	binary.BigEndian.PutUint16(u, src.Port())
	binary.BigEndian.PutUint16(u[2:], dst.Port())
	binary.BigEndian.PutUint16(u[4:], uint16(len(u)))
	binary.BigEndian.PutUint16(u[6:], pseudoSum(p.IP, unix.IPPROTO_UDP, len(u)))
	copy(u[udpLen:], payload)
	p.Vnet = VnetHeader{Flags: unix.VIRTIO_NET_HDR_F_NEEDS_CSUM, CsumStart: uint16(len(p.IP) - len(u)), CsumOffset: 6}
	return p, true
}

// NewICMP returns a packet with an ICMP message, whose checksum it computes.
func NewICMP(src, dst netip.Addr, msg []byte) (Packet, bool) {
	p, m, ok := Build(src, dst, icmpProto(src), len(msg))
	if !ok {
		return Packet{}, false
	}
	copy(m, msg)
	setICMPSum(p.IP, len(p.IP)-len(m))
	return p, true
}

func icmpProto(a netip.Addr) uint8 {
	if a.Is6() {
		return unix.IPPROTO_ICMPV6
	}
	return unix.IPPROTO_ICMP
}
