package netstacktest

import (
	"encoding/binary"
	"errors"
	"fmt"
	"net/netip"

	"golang.org/x/sys/unix"
	"gvisor.dev/gvisor/pkg/tcpip"
	"gvisor.dev/gvisor/pkg/tcpip/checksum"
	"gvisor.dev/gvisor/pkg/tcpip/header"
)

// Segment returns a TCP segment.
func Segment(src, dst string, seq, ack uint32, flags uint8, payload []byte) []byte {
	s, d := netip.MustParseAddrPort(src), netip.MustParseAddrPort(dst)
	t := header.TCP(make([]byte, header.TCPMinimumSize+len(payload)))
	t.Encode(&header.TCPFields{
		SrcPort: s.Port(), DstPort: d.Port(), SeqNum: seq, AckNum: ack, Flags: header.TCPFlags(flags),
		DataOffset: header.TCPMinimumSize, WindowSize: 0xff00,
	})
	copy(t[header.TCPMinimumSize:], payload)
	return finished(s.Addr(), d.Addr(), unix.IPPROTO_TCP, t)
}

// Datagram returns a UDP datagram.
func Datagram(src, dst string, payload []byte) []byte {
	s, d := netip.MustParseAddrPort(src), netip.MustParseAddrPort(dst)
	u := header.UDP(make([]byte, header.UDPMinimumSize+len(payload)))
	u.Encode(&header.UDPFields{SrcPort: s.Port(), DstPort: d.Port(), Length: uint16(len(u))})
	copy(u[header.UDPMinimumSize:], payload)
	return finished(s.Addr(), d.Addr(), unix.IPPROTO_UDP, u)
}

// Ping returns an ICMP echo request.
func Ping(src, dst string) []byte {
	typ := byte(header.ICMPv4Echo)
	if netip.MustParseAddr(src).Is6() {
		typ = byte(header.ICMPv6EchoRequest)
	}
	payload := append([]byte("are you there?"), make([]byte, 18)...)
	return icmpPacket(netip.MustParseAddr(src), netip.MustParseAddr(dst), typ, 0, payload)
}

// PortUnreachable returns the ICMP error "port unreachable" about a packet. Only the addresses of src and dst count.
func PortUnreachable(src, dst string, about []byte) []byte {
	typ, code := byte(header.ICMPv4DstUnreachable), byte(header.ICMPv4PortUnreachable)
	from := netip.MustParseAddrPort(src).Addr()
	to := netip.MustParseAddrPort(dst).Addr()
	if from.Is6() {
		typ, code = byte(header.ICMPv6DstUnreachable), byte(header.ICMPv6PortUnreachable)
	}
	return icmpPacket(from, to, typ, code, about)
}

func icmpPacket(src, dst netip.Addr, typ, code byte, payload []byte) []byte {
	proto := uint8(unix.IPPROTO_ICMP)
	if src.Is6() {
		proto = unix.IPPROTO_ICMPV6
	}
	return finished(src, dst, proto, append([]byte{typ, code, 0, 0, 0, 0, 0, 0}, payload...))
}

// finished puts an IP header in front of a transport header and its payload, and sets the checksums.
func finished(src, dst netip.Addr, proto uint8, transport []byte) []byte {
	ip := make([]byte, header.IPv4MinimumSize, header.IPv6MinimumSize+len(transport))
	if src.Is6() {
		ip = ip[:header.IPv6MinimumSize]
		header.IPv6(ip).Encode(&header.IPv6Fields{
			PayloadLength:     uint16(len(transport)),
			TransportProtocol: tcpip.TransportProtocolNumber(proto),
			HopLimit:          64,
			SrcAddr:           src,
			DstAddr:           dst,
		})
	} else {
		header.IPv4(ip).Encode(&header.IPv4Fields{
			TotalLength: uint16(len(ip) + len(transport)),
			Flags:       header.IPv4FlagDontFragment,
			TTL:         64,
			Protocol:    proto,
			SrcAddr:     src,
			DstAddr:     dst,
		})
	}
	ip = append(ip, transport...)
	Fix(ip)
	return ip
}

// Fix sets the checksums of a packet that a test has changed.
func Fix(ip []byte) {
	p, err := parse(ip)
	if err != nil {
		panic(err)
	}
	if ip[0]>>4 == 4 {
		h := header.IPv4(ip)
		h.SetChecksum(0)
		h.SetChecksum(^h.CalculateChecksum())
	}
	if p.sum == 0 || p.frag {
		return
	}
	binary.BigEndian.PutUint16(ip[p.sum:], 0)
	binary.BigEndian.PutUint16(ip[p.sum:], ^checksum.Checksum(ip[p.l4:], p.pseudo))
}

// Partial makes the checksum of a packet partial, as a task's kernel does, and returns the header for it.
func Partial(ip []byte) Header {
	p, err := parse(ip)
	if err != nil {
		panic(err)
	}
	binary.BigEndian.PutUint16(ip[p.sum:], p.pseudo)
	return Header{Flags: unix.VIRTIO_NET_HDR_F_NEEDS_CSUM, CsumStart: uint16(p.l4), CsumOffset: uint16(p.sum - p.l4)}
}

// Fragments cuts an IPv4 packet into fragments of at most mtu bytes.
func Fragments(ip []byte, mtu int) [][]byte {
	var out [][]byte
	size := (mtu - header.IPv4MinimumSize) &^ 7
	data := ip[header.IPv4MinimumSize:]
	for off := 0; off < len(data); off += size {
		end := min(off+size, len(data))
		f := append(append([]byte(nil), ip[:header.IPv4MinimumSize]...), data[off:end]...)
		frag := uint16(off / 8)
		if end < len(data) {
			frag |= 0x2000
		}
		binary.BigEndian.PutUint16(f[2:], uint16(len(f)))
		binary.BigEndian.PutUint16(f[4:], 4711)
		binary.BigEndian.PutUint16(f[6:], frag)
		Fix(f)
		out = append(out, f)
	}
	return out
}

// Check verifies the lengths and the checksums of a packet with its virtio-net header.
func Check(h Header, ip []byte) error {
	p, err := parse(ip)
	if err != nil {
		return err
	}
	if ip[0]>>4 == 4 && !header.IPv4(ip).IsChecksumValid() {
		return fmt.Errorf("wrong IP checksum: %x", ip[:p.l4])
	}
	if h.GSOType != unix.VIRTIO_NET_HDR_GSO_NONE && (h.GSOSize == 0 || h.GSOType != p.gso) {
		return fmt.Errorf("super-packet of type %d with segments of %d bytes, want type %d",
			h.GSOType, h.GSOSize, p.gso)
	}
	if h.Flags&unix.VIRTIO_NET_HDR_F_NEEDS_CSUM != 0 {
		if int(h.CsumStart) != p.l4 || int(h.CsumStart+h.CsumOffset) != p.sum {
			return fmt.Errorf("partial checksum at %d+%d, want %d", h.CsumStart, h.CsumOffset, p.sum)
		}
		if got := binary.BigEndian.Uint16(ip[p.sum:]); got != p.pseudo {
			return fmt.Errorf("partial checksum %04x, want %04x", got, p.pseudo)
		}
		return nil
	}
	if p.frag || p.sum == 0 {
		return nil
	}
	if p.proto == unix.IPPROTO_UDP && binary.BigEndian.Uint16(ip[p.sum:]) == 0 {
		return nil // the datagram has no checksum
	}
	if checksum.Checksum(ip[p.l4:], p.pseudo) != 0xffff {
		return fmt.Errorf("wrong checksum of protocol %d", p.proto)
	}
	return nil
}

// parsed is where things are in a packet.
type parsed struct {
	proto   uint8
	l4, sum int // of the transport header and its checksum, 0 if the protocol has none
	frag    bool
	pseudo  uint16 // sum of the pseudo header
	gso     uint8  // type of a super-packet of this protocol
}

func parse(ip []byte) (p parsed, err error) {
	var src, dst netip.Addr
	switch {
	case len(ip) >= header.IPv4MinimumSize && ip[0]>>4 == 4:
		h := header.IPv4(ip)
		if int(h.TotalLength()) != len(ip) {
			return p, fmt.Errorf("packet of %d bytes says %d", len(ip), h.TotalLength())
		}
		p.proto = h.Protocol()
		p.l4 = int(h.HeaderLength())
		p.frag = h.More() || h.FragmentOffset() > 0
		src, dst = h.SourceAddress(), h.DestinationAddress()
	case len(ip) >= header.IPv6MinimumSize && ip[0]>>4 == 6:
		h := header.IPv6(ip)
		if header.IPv6MinimumSize+int(h.PayloadLength()) != len(ip) {
			return p, fmt.Errorf("packet of %d bytes says %d of payload", len(ip), h.PayloadLength())
		}
		p.proto = h.NextHeader()
		p.l4 = header.IPv6MinimumSize
		p.frag = p.proto == unix.IPPROTO_FRAGMENT
		src, dst = h.SourceAddress(), h.DestinationAddress()
	default:
		return p, errors.New("not an IP packet")
	}
	p.pseudo = header.PseudoHeaderChecksum(tcpip.TransportProtocolNumber(p.proto), src, dst, uint16(len(ip)-p.l4))
	switch p.proto {
	case unix.IPPROTO_TCP:
		p.sum, p.gso = p.l4+header.TCPChecksumOffset, unix.VIRTIO_NET_HDR_GSO_TCPV4
		if ip[0]>>4 == 6 {
			p.gso = unix.VIRTIO_NET_HDR_GSO_TCPV6
		}
	case unix.IPPROTO_UDP:
		p.sum, p.gso = p.l4+6, unix.VIRTIO_NET_HDR_GSO_UDP_L4
	case unix.IPPROTO_ICMP:
		p.sum, p.pseudo = p.l4+2, 0
	case unix.IPPROTO_ICMPV6:
		p.sum = p.l4 + 2
	}
	if p.sum+2 > len(ip) && !p.frag {
		return p, fmt.Errorf("packet of %d bytes is too short for protocol %d", len(ip), p.proto)
	}
	return p, nil
}

// Seeds returns packets of each kind that the fabric looks into, for fuzz tests: from 10.0.16.2 and fd00:16::2, to the
// VIPs 10.0.16.100 and fd00:16::100.
func Seeds() [][]byte {
	const (
		client4, server4 = "10.0.16.2:4000", "10.0.16.100:53"
		client6, server6 = "[fd00:16::2]:4000", "[fd00:16::100]:53"
	)
	super := Segment(client6, server6, 1, 2, uint8(header.TCPFlagAck),
		append([]byte{1, 1, 1, 1}, make([]byte, 3000)...)) // with four bytes of TCP options
	super[header.IPv6MinimumSize+header.TCPDataOffset] = (header.TCPMinimumSize + 4) / 4 << 4
	Partial(super)
	ext := Datagram(client6, server6, []byte("behind extension headers"))
	ext[4], ext[5], ext[6] = 0, ext[5]+8, unix.IPPROTO_DSTOPTS
	ext = append(ext[:header.IPv6MinimumSize:header.IPv6MinimumSize],
		append([]byte{unix.IPPROTO_UDP, 0, 1, 4, 0, 0, 0, 0}, ext[header.IPv6MinimumSize:]...)...)
	options := Segment(client4, server4, 1, 2, uint8(header.TCPFlagAck), []byte("IP options in front"))
	options = append(options[:header.IPv4MinimumSize:header.IPv4MinimumSize],
		append([]byte{1, 1, 1, 0}, options[header.IPv4MinimumSize:]...)...)
	options[0], options[3] = 0x46, options[3]+4
	return [][]byte{
		Segment(client4, server4, 1, 0, uint8(header.TCPFlagSyn), nil),
		Datagram(client4, server4, []byte("question")), super, ext, options,
		Ping("10.0.16.2", "10.0.16.100"), Ping("fd00:16::2", "fd00:16::1"),
		PortUnreachable(client4, server4, Datagram(server4, client4, []byte("answer"))),
		PortUnreachable(client6, server6, Datagram(server6, client6, []byte("answer"))),
		Fragments(Datagram(client4, server4, make([]byte, 2000)), 1220)[1],
	}
}
