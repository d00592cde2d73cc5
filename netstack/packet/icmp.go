package packet

import (
	"encoding/binary"
	"net/netip"

	"golang.org/x/sys/unix"
	"gvisor.dev/gvisor/pkg/tcpip/header"
)

// Reason is why a packet is answered with an ICMP error.
type Reason int

// The reasons that the fabric has.
const (
	PortUnreachable Reason = iota
	ProtocolUnreachable
	TooBig
)

// Codes returns the type and the code of the ICMP error.
func (r Reason) Codes(v6 bool) (typ, code uint8) {
	switch {
	case r == PortUnreachable && v6:
		return uint8(header.ICMPv6DstUnreachable), uint8(header.ICMPv6PortUnreachable)
	case r == PortUnreachable:
		return uint8(header.ICMPv4DstUnreachable), uint8(header.ICMPv4PortUnreachable)
	case r == TooBig && v6:
		return uint8(header.ICMPv6PacketTooBig), 0
	case r == TooBig:
		return uint8(header.ICMPv4DstUnreachable), uint8(header.ICMPv4FragmentationNeeded)
	case v6:
		return uint8(header.ICMPv6ParamProblem), uint8(header.ICMPv6UnknownHeader)
	}
	return uint8(header.ICMPv4DstUnreachable), uint8(header.ICMPv4ProtoUnreachable)
}

// How much of a packet an ICMP error quotes: the whole error has at most 576 bytes (RFC 1812 section 4.3.2.3), or 1280
// (RFC 4443 section 2.4).
const (
	maxQuote4 = 576 - ipv4Len - icmpLen
	maxQuote6 = 1280 - ipv6Len - icmpLen
)

// IsICMPError reports whether a packet is an ICMP error message.
func IsICMPError(ip []byte, h *Info) bool {
	if h.Later {
		return false
	}
	switch h.Proto {
	case unix.IPPROTO_ICMP:
		switch header.ICMPv4Type(ip[h.L4]) {
		case header.ICMPv4DstUnreachable, header.ICMPv4TimeExceeded, header.ICMPv4ParamProblem:
			return true
		}
	case unix.IPPROTO_ICMPV6:
		return ip[h.L4] < 128
	}
	return false
}

// EchoReply turns an ICMP echo request into the reply to it. It returns false if the packet is no echo request.
func (p *Packet) EchoReply(h *Info) bool {
	isICMP := h.Proto == unix.IPPROTO_ICMP || h.Proto == unix.IPPROTO_ICMPV6
	if h.Frag || !isICMP {
		return false
	}
	request, reply := byte(header.ICMPv4Echo), byte(header.ICMPv4EchoReply)
	if h.V6 {
		request, reply = byte(header.ICMPv6EchoRequest), byte(header.ICMPv6EchoReply)
	}
	m := p.IP[h.L4:]
	if m[0] != request {
		return false
	}
	p.FinishChecksum()
	was := [2]byte{m[0], m[1]}
	m[0] = reply
	addDelta(m[2:4], delta(was[:], m[:2]))
	swapAddrs(p.IP)
	if h.V6 {
		p.IP[7] = 64
	} else {
		p.IP[8] = 64
		setIPv4Sum(p.IP)
	}
	return true
}

func swapAddrs(ip []byte) {
	a := addrs(ip)
	n := len(a) / 2
	var t [16]byte
	copy(t[:], a[:n])
	copy(a[:n], a[n:])
	copy(a[n:], t[:n])
}

// NewError returns the ICMP error that from sends about a packet; the zero Addr stands for the packet's destination.
// mtu is for TooBig. NewError returns false if there is no buffer.
func NewError(about []byte, h *Info, why Reason, from netip.Addr, mtu int) (Packet, bool) {
	if !from.IsValid() {
		from = Dst(about)
	}
	quote := min(len(about), maxQuote4)
	if h.V6 {
		quote = min(len(about), maxQuote6)
	}
	p, m, ok := Build(from, Src(about), icmpProto(from), icmpLen+quote)
	if !ok {
		return Packet{}, false
	}
	clear(m[:icmpLen])
	m[0], m[1] = why.Codes(h.V6)
	switch {
	case why == TooBig && h.V6:
		binary.BigEndian.PutUint32(m[4:], uint32(max(mtu, header.IPv6MinimumMTU)))
	case why == TooBig:
		binary.BigEndian.PutUint32(m[4:], uint32(mtu)) // the upper half is unused
	case why == ProtocolUnreachable && h.V6:
		binary.BigEndian.PutUint32(m[4:], 6) // the offset of the next header field
	}
	copy(m[icmpLen:], about[:quote])
	setICMPSum(p.IP, len(p.IP)-len(m))
	return p, true
}

// setICMPSum computes the checksum of the ICMP message at l4.
func setICMPSum(ip []byte, l4 int) {
	m := ip[l4:]
	m[2], m[3] = 0, 0
	initial := uint16(0)
	if ip[0]>>4 == 6 {
		initial = pseudoSum(ip, unix.IPPROTO_ICMPV6, len(m))
	}
	binary.BigEndian.PutUint16(m[2:], ^sum(m, initial))
}
