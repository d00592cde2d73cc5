package packet

import (
	"encoding/binary"

	"golang.org/x/sys/unix"
)

// Translate replaces addresses of a packet, and corrects its checksums. IPv4 addresses have the first four bytes; nil
// leaves an address as it is.
func (p *Packet) Translate(h *Info, src, dst *[16]byte) {
	d := replaceAddrs(p.IP, h.V6, src, dst)
	if c := h.checksumAt(); c != 0 {
		correct(p.IP[c:c+2], h.Proto, p.Vnet.NeedsCsum(), d)
	}
}

// replaceAddrs replaces the addresses in an IP header and corrects its checksum. It returns the delta for the transport
// checksum.
func replaceAddrs(ip []byte, v6 bool, src, dst *[16]byte) (d uint32) {
	at, n := 12, 4
	if v6 {
		at, n = 8, 16
	}
	if src != nil {
		d += uint32(fold(delta(ip[at:at+n], src[:n])))
		copy(ip[at:at+n], src[:n])
	}
	if dst != nil {
		d += uint32(fold(delta(ip[at+n:at+2*n], dst[:n])))
		copy(ip[at+n:at+2*n], dst[:n])
	}
	if !v6 {
		addDelta(ip[10:12], d)
	}
	return d
}

// correct corrects a transport checksum by d.
func correct(field []byte, proto uint8, partial bool, d uint32) {
	switch {
	case partial:
		addDeltaPartial(field, d)
	case proto == unix.IPPROTO_UDP && field[0] == 0 && field[1] == 0: // there is none
	default:
		addDelta(field, d)
		if proto == unix.IPPROTO_UDP && field[0] == 0 && field[1] == 0 {
			field[0], field[1] = 0xff, 0xff
		}
	}
}

// Quote is the packet that an ICMP error is about, as far as the error quotes it.
type Quote struct {
	IP []byte
	Info
}

// ParseQuote returns the packet that an ICMP error quotes. It returns false unless that is a TCP segment or a datagram.
func ParseQuote(ip []byte, h *Info) (q Quote, ok bool) {
	if len(ip) < h.L4+icmpLen {
		return q, false
	}
	b := ip[h.L4+icmpLen:]
	q.V6 = h.V6
	switch {
	case !h.V6 && len(b) >= ipv4Len && b[0]>>4 == 4:
		q.L4, q.Proto = int(b[0]&0x0f)*4, b[9]
		if q.L4 < ipv4Len || binary.BigEndian.Uint16(b[6:])&0x1fff != 0 {
			return q, false
		}
	case h.V6 && len(b) >= ipv6Len && b[0]>>4 == 6:
		q.L4, q.Proto = ipv6Len, b[6]
	default:
		return q, false
	}
	if !hasPorts(q.Proto) || len(b) < q.L4+4 {
		return q, false
	}
	q.SrcPort = binary.BigEndian.Uint16(b[q.L4:])
	q.DstPort = binary.BigEndian.Uint16(b[q.L4+2:])
	q.IP = b
	return q, true
}

// TranslateError is Translate for an ICMP error. The quoted packet went the other way, so the same addresses replace
// its destination and its source.
func (p *Packet) TranslateError(h *Info, q *Quote, src, dst *[16]byte) {
	p.FinishChecksum()
	d := replaceAddrs(q.IP, q.V6, dst, src)
	if c := q.checksumAt(); c+2 <= len(q.IP) {
		const partial = false
		correct(q.IP[c:c+2], q.Proto, partial, d)
	}
	p.Translate(h, src, dst)
	setICMPSum(p.IP, h.L4)
}
