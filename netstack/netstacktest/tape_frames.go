package netstacktest

import (
	"encoding/binary"
	"slices"

	"golang.org/x/sys/unix"
	"gvisor.dev/gvisor/pkg/tcpip"
	"gvisor.dev/gvisor/pkg/tcpip/checksum"
	"gvisor.dev/gvisor/pkg/tcpip/header"
)

// A Frame is an IP packet with its virtio-net header.
type Frame struct {
	Header Header
	IP     []byte
}

// fragment is the place of a packet in its message. The zero value is the whole message.
type fragment struct {
	id     uint16
	offset int
	more   bool
}

// Wrap returns the packets of a message. They may have options, be fragments or super-packets, or be damaged.
func (t *Tape) Wrap(m Message) []Frame {
	if t.OneIn(6) {
		t.damage(m.body)
	}
	m.setChecksum()

	const largestHeaders = 120
	var frames []Frame
	if tooLarge := len(m.body) > maxIP-largestHeaders; tooLarge || t.OneIn(4) {
		frames = t.fragments(m)
	} else {
		ip := t.packet(m, t.OneIn(6), fragment{})
		frames = []Frame{{t.vnetHeader(m, len(ip)-len(m.body)), ip}}
	}

	if t.OneIn(6) {
		f := &frames[t.Below(len(frames))]
		t.damage(f.IP)
		setHeaderChecksum(f.IP)
		f.IP = Choose(t, f.IP, f.IP, f.IP[:t.Below(len(f.IP))], append(f.IP, 0))
	}
	return frames
}

// damage changes up to three of the first bytes, where the headers are.
func (t *Tape) damage(b []byte) {
	for range min(len(b), 1+t.Below(3)) {
		b[t.Below(min(len(b), 72))] = t.Bytes(1)[0]
	}
}

// fragments cuts a message. The pieces may overlap, come in another order, twice or not at all.
func (t *Tape) fragments(m Message) []Frame {
	const lastOffset = 0xfff8
	size := max(Choose(t, 1376, 8, 24, 32000), len(m.body)/64&^7)
	id, overlap, options := Choose[uint16](t, 1, 2, 3), Choose(t, 0, 0, 0, 0, 8, 3), t.OneIn(3)

	var frames []Frame
	for offset, more := 0, true; more; offset += size {
		piece := m
		more = offset+size < len(m.body) && offset+size <= lastOffset
		piece.body = m.body[offset:]
		if more {
			piece.body = piece.body[:min(size+overlap, len(piece.body))]
		}
		frames = append(frames, Frame{IP: t.packet(piece, options && offset == 0, fragment{id, offset, more})})
	}

	switch i := t.Below(len(frames)); t.Below(8) {
	case 5:
		slices.Reverse(frames)
	case 6:
		frames = append(frames, frames[i])
	case 7:
		frames[i] = frames[0]
	}
	return frames
}

// packet puts an IP header in front of a message or a piece of it.
func (t *Tape) packet(m Message, withOptions bool, f fragment) []byte {
	if m.src.Is6() {
		return t.packet6(m, withOptions, f)
	}

	ip := make([]byte, header.IPv4MinimumSize)
	fields := header.IPv4Fields{
		ID: f.id, FragmentOffset: uint16(f.offset), TTL: 64, Protocol: m.proto, SrcAddr: m.src, DstAddr: m.dst,
	}
	if f.more {
		fields.Flags = header.IPv4FlagMoreFragments
	}
	header.IPv4(ip).Encode(&fields)

	if withOptions {
		ip = padded(append(ip, t.ipv4Option()...), 4)
	}
	header.IPv4(ip).SetHeaderLength(uint8(len(ip)))
	header.IPv4(ip).SetTotalLength(uint16(len(ip) + len(m.body)))
	setHeaderChecksum(ip)
	return append(ip, m.body...)
}

func (t *Tape) ipv4Option() []byte {
	const recordRoute, timestamp, looseRoute, routerAlert = 7, 68, 131, 148
	pointer := Choose[byte](t, 4, 5, 8, 0, 40, 255)

	switch t.Below(5) {
	case 0:
		return append([]byte{recordRoute, 39, pointer}, make([]byte, 36)...)
	case 1:
		return append([]byte{timestamp, 12, pointer, Choose[byte](t, 0, 1, 3, 0xf0)}, make([]byte, 8)...)
	case 2:
		return []byte{looseRoute, 7, pointer, 10, 0, 16, 3}
	case 3:
		return []byte{routerAlert, 4, 0, 0}
	}
	return t.Bytes(1 + t.Below(8))
}

func setHeaderChecksum(ip header.IPv4) {
	if header.IPVersion(ip) == header.IPv4Version && int(ip.HeaderLength()) <= len(ip) {
		ip.SetChecksum(0)
		ip.SetChecksum(^checksum.Checksum(ip[:ip.HeaderLength()], 0))
	}
}

func (t *Tape) packet6(m Message, withOptions bool, f fragment) []byte {
	next, payload := m.proto, m.body
	prepend := func(kind uint8, rest []byte) { next, payload = kind, slices.Concat([]byte{next}, rest, payload) }

	// An extension header may be in front of the fragment header, or behind it.
	extension := func() {
		kind := Choose[uint8](t, unix.IPPROTO_HOPOPTS, unix.IPPROTO_DSTOPTS, unix.IPPROTO_ROUTING,
			unix.IPPROTO_FRAGMENT, experimental)
		prepend(kind, append([]byte{0}, Choose(t, []byte{1, 4, 0, 0, 0, 0}, []byte{5, 2, 0, 0, 0, 0}, t.Bytes(6))...))
	}
	if withOptions && t.OneIn(3) {
		extension()
	}
	if f != (fragment{}) {
		place := uint16(f.offset)
		if f.more {
			place |= 1
		}
		rest := binary.BigEndian.AppendUint16([]byte{0}, place)
		prepend(unix.IPPROTO_FRAGMENT, binary.BigEndian.AppendUint32(rest, uint32(f.id)))
	}
	if withOptions {
		extension()
	}

	ip := make([]byte, header.IPv6MinimumSize)
	header.IPv6(ip).Encode(&header.IPv6Fields{
		PayloadLength: uint16(len(payload)), TransportProtocol: tcpip.TransportProtocolNumber(next),
		HopLimit: 255, SrcAddr: m.src, DstAddr: m.dst, // neighbor discovery accepts no other limit
	})
	return append(ip, payload...)
}

// vnetHeader returns an empty or a random header, or one for a partial checksum or a super-packet. The transport header
// is at l4.
func (t *Tape) vnetHeader(m Message, l4 int) Header {
	partial := Header{Flags: unix.VIRTIO_NET_HDR_F_NEEDS_CSUM}
	partial.CsumStart, partial.CsumOffset = uint16(l4), uint16(m.checksumAt())

	super := partial
	super.GSOSize, super.HdrLen = Choose[uint16](t, 1380, 536, 48, 1, 0, 0xffff), uint16(l4+t.Below(64))
	switch {
	case m.proto != unix.IPPROTO_TCP:
		super.GSOType = unix.VIRTIO_NET_HDR_GSO_UDP_L4
	case m.src.Is6():
		super.GSOType = unix.VIRTIO_NET_HDR_GSO_TCPV6
	default:
		super.GSOType = unix.VIRTIO_NET_HDR_GSO_TCPV4
	}

	switch t.Below(12) {
	case 8:
		return partial
	case 9, 10:
		return super
	case 11:
		b := t.Bytes(6)
		return Header{b[0] & 3, b[1] & 0x87, uint16(b[2]), uint16(b[3]), uint16(b[4]), uint16(b[5])}
	}
	return Header{}
}
