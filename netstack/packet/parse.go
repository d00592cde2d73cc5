package packet

import (
	"encoding/binary"

	"golang.org/x/sys/unix"
)

// Lengths of headers without options.
const (
	ipv4Len = 20
	ipv6Len = 40
	tcpLen  = 20
	udpLen  = 8
	icmpLen = 8
	fragLen = 8
	// maxExtensions bounds the IPv6 extension headers that Parse reads.
	maxExtensions = 8
)

// TCP flags.
const (
	FIN = 0x01
	SYN = 0x02
	RST = 0x04
	PSH = 0x08
	ACK = 0x10
	CWR = 0x80
)

// Info is what Parse finds in a packet.
type Info struct {
	V6    bool
	Proto uint8 // unix.IPPROTO_*
	// Flags are the TCP flags, 0 for other protocols.
	Flags uint8
	// Frag is true for each fragment, Later for all but the first: these have no transport header.
	Frag, Later bool
	FragID      uint32
	// SrcPort and DstPort are 0 if Proto has no ports.
	SrcPort, DstPort uint16
	// L4 is the offset of the transport header, or of the data of a later fragment.
	L4 int

	more uint16 // payload of other packets that a Merger has joined to this one
}

// Parse checks the IP header and the transport header of ip. It returns the packet without bytes behind its end, which
// links may add as padding. It returns false for a malformed packet, which must not be parsed further. That includes a
// fragment that ends beyond the largest packet.
func Parse(ip []byte) ([]byte, Info, bool) {
	var h Info
	ok := false
	if len(ip) > 0 {
		switch ip[0] >> 4 {
		case 4:
			ip, ok = h.parse4(ip)
		case 6:
			ip, ok = h.parse6(ip)
		}
	}
	if !ok {
		return nil, Info{}, false
	}
	return ip, h, h.Later || h.parseTransport(ip[h.L4:])
}

func (h *Info) parse4(ip []byte) ([]byte, bool) {
	if len(ip) < ipv4Len {
		return nil, false
	}
	total, hlen := int(binary.BigEndian.Uint16(ip[2:])), int(ip[0]&0x0f)*4
	if hlen < ipv4Len || total < hlen || total > len(ip) {
		return nil, false
	}
	frag := binary.BigEndian.Uint16(ip[6:])
	h.Proto, h.L4 = ip[9], hlen
	h.Frag, h.Later = frag&0x3fff != 0, frag&0x1fff != 0
	h.FragID = uint32(binary.BigEndian.Uint16(ip[4:]))
	return ip[:total], int(frag&0x1fff)*8+total <= MaxSize
}

func (h *Info) parse6(ip []byte) ([]byte, bool) {
	if len(ip) < ipv6Len {
		return nil, false
	}
	total := ipv6Len + int(binary.BigEndian.Uint16(ip[4:]))
	if total > len(ip) {
		return nil, false
	}
	ip = ip[:total]
	h.V6, h.Proto, h.L4 = true, ip[6], ipv6Len
	for range maxExtensions {
		switch h.Proto {
		case unix.IPPROTO_HOPOPTS, unix.IPPROTO_ROUTING, unix.IPPROTO_DSTOPTS:
			if len(ip) < h.L4+8 {
				return nil, false
			}
			h.Proto, h.L4 = ip[h.L4], h.L4+8+int(ip[h.L4+1])*8
		case unix.IPPROTO_FRAGMENT:
			if h.Frag || len(ip) < h.L4+fragLen {
				return nil, false
			}
			off := binary.BigEndian.Uint16(ip[h.L4+2:])
			h.Frag, h.Later = off&0xfff9 != 0, off&0xfff8 != 0
			h.FragID = binary.BigEndian.Uint32(ip[h.L4+4:])
			h.Proto, h.L4 = ip[h.L4], h.L4+fragLen
			if h.Later {
				return ip, int(off&0xfff8)+len(ip)-h.L4 <= MaxSize
			}
		default:
			return ip, h.L4 <= len(ip)
		}
		if h.L4 > len(ip) {
			return nil, false
		}
	}
	return nil, false
}

func (h *Info) parseTransport(b []byte) bool {
	switch h.Proto {
	case unix.IPPROTO_TCP:
		if len(b) < tcpLen {
			return false
		}
		if off := tcpHeaderLen(b); off < tcpLen || off > len(b) {
			return false
		}
		h.Flags = b[13]
	case unix.IPPROTO_UDP:
		if len(b) < udpLen {
			return false
		}
	case unix.IPPROTO_ICMP:
		return !h.V6 && len(b) >= icmpLen
	case unix.IPPROTO_ICMPV6:
		return h.V6 && len(b) >= icmpLen
	default:
		return true
	}
	h.SrcPort = binary.BigEndian.Uint16(b)
	h.DstPort = binary.BigEndian.Uint16(b[2:])
	return true
}

// HasOptions reports whether a parsed packet has IPv4 options, or IPv6 extension headers besides the fragment header.
func HasOptions(ip []byte) bool {
	if ip[0]>>4 == 4 {
		return int(ip[0]&0x0f)*4 > ipv4Len
	}

	next := ip[6]
	if next == unix.IPPROTO_FRAGMENT {
		next = ip[ipv6Len]
	}
	switch next {
	case unix.IPPROTO_HOPOPTS, unix.IPPROTO_ROUTING, unix.IPPROTO_DSTOPTS, unix.IPPROTO_FRAGMENT:
		return true
	}
	return false
}

// hasPorts reports whether a protocol is TCP or UDP.
func hasPorts(proto uint8) bool { return proto == unix.IPPROTO_TCP || proto == unix.IPPROTO_UDP }

// tcpHeaderLen returns the length of the TCP header at the start of b.
func tcpHeaderLen(b []byte) int { return int(b[12]>>4) * 4 }

// checksumAt returns the offset in the packet of the transport checksum that covers the addresses, 0 if there is none.
func (h *Info) checksumAt() int {
	switch {
	case h.Later:
		return 0
	case h.Proto == unix.IPPROTO_TCP:
		return h.L4 + 16
	case h.Proto == unix.IPPROTO_UDP:
		return h.L4 + 6
	case h.Proto == unix.IPPROTO_ICMPV6:
		return h.L4 + 2
	}
	return 0
}

// CheckVnet reports whether the virtio-net header fits the packet. A partial checksum must be that of the transport
// header, and a super-packet must be of a kind that Splitter knows. The partial checksum of a packet inside the packet,
// such as that of a tunnel, is finished: a veth leaves it to the reader.
func (p *Packet) CheckVnet(h *Info) bool { return h.fits(&p.Vnet, len(p.IP)) || p.finishInner(h) }

func (h *Info) fits(v *VnetHeader, n int) bool {
	if v.NeedsCsum() {
		if h.Frag || int(v.CsumStart) != h.L4 {
			return false
		}
		if at := h.L4 + int(v.CsumOffset); at+2 > n || at != h.checksumAt() {
			return false
		}
	}
	if v.GSO() == unix.VIRTIO_NET_HDR_GSO_NONE {
		return true
	}
	if !v.NeedsCsum() || v.GSOSize < minGSO {
		return false
	}
	switch v.GSO() {
	case unix.VIRTIO_NET_HDR_GSO_TCPV4:
		return !h.V6 && h.Proto == unix.IPPROTO_TCP
	case unix.VIRTIO_NET_HDR_GSO_TCPV6:
		return h.V6 && h.Proto == unix.IPPROTO_TCP
	case unix.VIRTIO_NET_HDR_GSO_UDP_L4:
		return h.Proto == unix.IPPROTO_UDP
	}
	return false
}

func (p *Packet) finishInner(h *Info) bool {
	v := &p.Vnet
	if !v.NeedsCsum() || v.GSO() != unix.VIRTIO_NET_HDR_GSO_NONE || h.Frag {
		return false
	}
	if int(v.CsumStart) <= h.L4 || int(v.CsumStart)+int(v.CsumOffset)+2 > len(p.IP) {
		return false
	}
	p.FinishChecksum()
	return true
}

// NextSeq returns the TCP sequence number that follows a segment.
func NextSeq(ip []byte, h *Info) uint32 {
	t := ip[h.L4:]
	n := binary.BigEndian.Uint32(t[4:]) + uint32(len(t)-tcpHeaderLen(t)) + uint32(h.more)
	if h.Flags&SYN != 0 {
		n++
	}
	if h.Flags&FIN != 0 {
		n++
	}
	return n
}

// DstPort returns the protocol and the destination port of a packet, of which ip may be the first part only. It returns
// 0 for later fragments, and for packets that have IPv6 extension headers.
func DstPort(ip []byte) (proto uint8, port uint16) {
	var l4 int
	switch {
	case len(ip) >= ipv4Len && ip[0]>>4 == 4 && binary.BigEndian.Uint16(ip[6:])&0x1fff == 0:
		proto, l4 = ip[9], int(ip[0]&15)*4
	case len(ip) >= ipv6Len && ip[0]>>4 == 6:
		proto, l4 = ip[6], ipv6Len
	}
	if !hasPorts(proto) || len(ip) < l4+4 {
		return 0, 0
	}
	return proto, binary.BigEndian.Uint16(ip[l4+2:])
}
