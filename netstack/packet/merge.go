package packet

import (
	"bytes"
	"encoding/binary"

	"golang.org/x/sys/unix"
)

const (
	// MaxParts bounds the packets in one super-packet: 64 KiB of ordinary segments, and far fewer than the kernel
	// accepts in one write.
	MaxParts = 64
	// mergeScan bounds the super-packets that a new packet is compared with.
	mergeScan = 16
)

// A Merger joins consecutive TCP segments of a connection to super-packets (GRO). It does not copy: a super-packet is
// the first packet, with changed headers, and the payloads of the others. So the packets' bytes must stay as they are
// until Reset.
//
// It merges what the kernel would (net/ipv4/tcp_offload.c): the segments have the same addresses, ports, options,
// window, acknowledgement, TTL, TOS and DF. Their sequence numbers follow each other, all but the last are full, and
// none follows a PSH. Their checksums are right. The order within a connection does not change.
type Merger struct {
	items []Merged
	next  []int16 // for each of rest: the next one in its super-packet, or -1
	rest  [][]byte
}

// Merged is a packet or super-packet of a Merger.
type Merged struct {
	Vnet VnetHeader
	// IP is the first packet. The other parts follow it: see Merger.Parts.
	IP []byte
	Info
	// Size is the length of all parts.
	Size int

	// first and last are the indexes in Merger.rest of the parts behind IP, -1 if there are none.
	first, last int16
	count       int
	tcp         bool // is compared with later segments
	closed      bool // may not grow
	verified    bool // its checksum is right
	hlen        int
	nextSeq     uint32
}

// Reset makes the merger empty.
func (m *Merger) Reset() {
	clear(m.items)
	clear(m.rest)
	m.items, m.next, m.rest = m.items[:0], m.next[:0], m.rest[:0]
}

// Add adds a packet. It returns false if the packet is malformed.
func (m *Merger) Add(ip []byte) bool {
	ip, h, ok := Parse(ip)
	if !ok {
		return false
	}
	c := Merged{IP: ip, Info: h, Size: len(ip), first: -1, last: -1, count: 1}
	if h.Proto == unix.IPPROTO_TCP && !h.Frag {
		c.tcp = true
		c.hlen = h.L4 + tcpHeaderLen(ip[h.L4:])
		c.closed = !c.isPlain() || h.Flags&PSH != 0
		c.nextSeq = binary.BigEndian.Uint32(ip[h.L4+4:]) + uint32(len(ip)-c.hlen)
		if prev := m.latest(&c); prev != nil && m.join(prev, &c) {
			return true
		}
	}
	m.items = append(m.items, c)
	return true
}

// isPlain reports whether a segment may start or join a super-packet.
func (c *Merged) isPlain() bool {
	onlyData := c.Flags&^PSH == ACK && len(c.IP) > c.hlen
	bareHeaderLen := ipv4Len
	if c.V6 {
		bareHeaderLen = ipv6Len
	}
	return onlyData && c.L4 == bareHeaderLen
}

// latest returns the latest item of c's connection.
func (m *Merger) latest(c *Merged) *Merged {
	for i := len(m.items) - 1; i >= max(0, len(m.items)-mergeScan); i-- {
		o := &m.items[i]
		if !o.tcp || o.SrcPort != c.SrcPort || o.DstPort != c.DstPort {
			continue
		}
		if o.V6 == c.V6 && bytes.Equal(addrs(o.IP), addrs(c.IP)) {
			return o
		}
	}
	return nil
}

// join adds c to o if that is allowed.
func (m *Merger) join(o, c *Merged) bool {
	n := len(c.IP) - c.hlen
	gso := len(o.IP) - o.hlen
	if o.closed || !c.isPlain() {
		return false
	}
	fits := n <= gso && o.Size+n <= MaxSize && o.count != MaxParts
	if !fits || !sameHeaders(o, c) {
		return false
	}
	if binary.BigEndian.Uint32(c.IP[c.L4+4:]) != o.nextSeq {
		return false
	}
	if !o.verified {
		if !validSum(o.IP, unix.IPPROTO_TCP, o.L4) {
			o.closed = true
			return false
		}
		o.verified = true
	}
	if !validSum(c.IP, unix.IPPROTO_TCP, c.L4) {
		c.closed = true
		return false
	}
	if psh := c.Flags & PSH; psh != 0 || n < gso {
		o.IP[o.L4+13] |= psh
		o.closed = true
	}
	m.chain(o, c.IP[c.hlen:])
	o.Size += n
	o.count++
	o.nextSeq = c.nextSeq
	return true
}

func (m *Merger) chain(o *Merged, payload []byte) {
	i := int16(len(m.rest))
	m.rest = append(m.rest, payload)
	m.next = append(m.next, -1)
	if o.first < 0 {
		o.first = i
	} else {
		m.next[o.last] = i
	}
	o.last = i
}

// sameHeaders compares what all segments of a super-packet must have in common.
func sameHeaders(o, c *Merged) bool {
	if o.hlen != c.hlen {
		return false
	}
	a, b := o.IP, c.IP
	if o.V6 {
		if !bytes.Equal(a[:4], b[:4]) || a[7] != b[7] { // class, flow label, hop limit
			return false
		}
	} else if a[1] != b[1] || a[8] != b[8] || a[6]&0xc0 != b[6]&0xc0 { // TOS, TTL, DF
		return false
	}
	a, b = a[o.L4:o.hlen], b[c.L4:c.hlen]
	if !bytes.Equal(a[8:13], b[8:13]) || !bytes.Equal(a[14:16], b[14:16]) || !bytes.Equal(a[tcpLen:], b[tcpLen:]) {
		return false // acknowledgement, data offset, window, options
	}
	return true
}

// Finish writes the headers of all super-packets: length, partial checksum, virtio-net header. A packet above
// DefaultMTU is several segments of a task (see Splitter.Begin), so it becomes a super-packet, too.
func (m *Merger) Finish() {
	for i := range m.items {
		o := &m.items[i]
		if o.count == 1 {
			oversized := o.tcp && len(o.IP) > DefaultMTU
			if !oversized || !validSum(o.IP, unix.IPPROTO_TCP, o.L4) {
				continue
			}
		}
		o.Vnet = VnetHeader{
			Flags:      unix.VIRTIO_NET_HDR_F_NEEDS_CSUM,
			GSOType:    unix.VIRTIO_NET_HDR_GSO_TCPV4,
			HdrLen:     uint16(o.hlen),
			GSOSize:    uint16(min(len(o.IP), DefaultMTU) - o.hlen),
			CsumStart:  uint16(o.L4),
			CsumOffset: 16,
		}
		if o.V6 {
			o.Vnet.GSOType = unix.VIRTIO_NET_HDR_GSO_TCPV6
			binary.BigEndian.PutUint16(o.IP[4:], uint16(o.Size-ipv6Len))
		} else {
			binary.BigEndian.PutUint16(o.IP[2:], uint16(o.Size))
			setIPv4Sum(o.IP)
		}
		o.more = uint16(o.Size - len(o.IP))
		binary.BigEndian.PutUint16(o.IP[o.L4+16:], pseudoSum(o.IP, unix.IPPROTO_TCP, o.Size-o.L4))
	}
}

// Items returns the packets and super-packets, in the order in which they began.
func (m *Merger) Items() []Merged { return m.items }

// Parts appends all bytes of o to list: the first packet, then the payloads of the others, in all at most MaxParts.
func (m *Merger) Parts(o *Merged, list [][]byte) [][]byte {
	list = append(list, o.IP)
	for i := o.first; i >= 0; i = m.next[i] {
		list = append(list, m.rest[i])
	}
	return list
}

// Copy returns a copy of o that does not depend on the merger. It returns false if there is no buffer.
func (m *Merger) Copy(o *Merged) (Packet, bool) {
	p, ok := New(o.Size)
	if !ok {
		return Packet{}, false
	}
	p.Vnet = o.Vnet
	n := copy(p.IP, o.IP)
	for i := o.first; i >= 0; i = m.next[i] {
		n += copy(p.IP[n:], m.rest[i])
	}
	return p, true
}
