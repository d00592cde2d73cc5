package packet

import (
	"encoding/binary"

	"golang.org/x/sys/unix"
)

const (
	// DefaultMTU is the largest packet that a task sends, unless its network has another MTU. A larger packet between
	// nodes is several segments of a task: see Splitter.Begin and Merger.Finish.
	DefaultMTU = 1420
	// minGSO is the smallest segment of a super-packet: what is left of Linux's smallest MSS (48) after 40 bytes of TCP
	// options.
	minGSO = 8
	// maxSegment is the largest packet that Next makes. It fits into the cipher's buffers.
	maxSegment = MaxSize - 64
)

// A Splitter cuts a packet or super-packet into packets (GSO). It writes each straight to the caller's buffer, so the
// caller can pause between any two. Call Begin, and then Next while More.
type Splitter struct {
	p    Packet
	h    Info
	hlen int // of the IP and transport headers
	size int // payload of each segment, 0 if the packet is not cut
	off  int // payload already written
	seq  uint32
	n    uint16 // segments already written
}

// Begin takes the packet over. It returns false, and releases the packet, if that cannot be sent.
//
// TCP segments get at most mtu bytes. If mtu is above DefaultMTU, a packet gets as many whole segments of the
// super-packet as fit. The Merger on the other node recognizes that by the size.
func (s *Splitter) Begin(p Packet, mtu int) bool {
	*s = Splitter{p: p}
	ip, h, ok := Parse(p.IP)
	if !ok || !h.fits(&p.Vnet, len(ip)) {
		s.end()
		return false
	}
	s.p.IP, s.h, s.hlen = ip, h, h.L4
	kind := p.Vnet.GSO()
	switch {
	case kind == unix.VIRTIO_NET_HDR_GSO_UDP_L4:
		s.hlen += udpLen
		s.size = int(p.Vnet.GSOSize)
	case kind != unix.VIRTIO_NET_HDR_GSO_NONE, h.Proto == unix.IPPROTO_TCP && !h.Frag && len(ip) > mtu:
		s.hlen += tcpHeaderLen(ip[h.L4:])
		s.seq = binary.BigEndian.Uint32(ip[h.L4+4:])
		s.size = mtu - s.hlen
		if own := int(p.Vnet.GSOSize); kind != unix.VIRTIO_NET_HDR_GSO_NONE && own < s.size {
			s.size /= own
			if mtu <= DefaultMTU {
				s.size = 1
			}
			s.size *= own
		}
	default:
		s.p.FinishChecksum()
		if len(ip) > maxSegment {
			s.end()
			return false
		}
		return true
	}
	if s.size < minGSO || s.hlen+s.size > maxSegment {
		s.end()
		return false
	}
	return true
}

// More reports whether Next has another packet.
func (s *Splitter) More() bool { return !s.p.Empty() }

// Left returns how many packets are left, if there are More. A super-packet without data is one packet.
func (s *Splitter) Left() int {
	if s.size == 0 {
		return 1
	}
	return max(1, (len(s.p.IP)-s.hlen-s.off+s.size-1)/s.size)
}

func (s *Splitter) end() { s.p.Release() }

// Next writes the next packet to out, which has room for any, and returns its length.
func (s *Splitter) Next(out []byte) int {
	if s.size == 0 {
		n := copy(out, s.p.IP)
		s.end()
		return n
	}
	in := s.p.IP
	payload := in[s.hlen+s.off:]
	last := len(payload) <= s.size
	if !last {
		payload = payload[:s.size]
	}
	n := s.hlen + copy(out[s.hlen:], payload)
	out = out[:n]
	copy(out, in[:s.hlen])
	s.setIP(out)
	if s.h.Proto == unix.IPPROTO_TCP {
		s.setTCP(out, last)
	} else {
		binary.BigEndian.PutUint16(out[s.h.L4+4:], uint16(n-s.h.L4))
	}
	s.setChecksum(out)
	s.off += s.size
	s.n++
	if last {
		s.end()
	}
	return n
}

func (s *Splitter) setIP(out []byte) {
	if s.h.V6 {
		binary.BigEndian.PutUint16(out[4:], uint16(len(out)-ipv6Len))
		return
	}
	binary.BigEndian.PutUint16(out[2:], uint16(len(out)))
	binary.BigEndian.PutUint16(out[4:], binary.BigEndian.Uint16(out[4:])+s.n)
	setIPv4Sum(out)
}

// setTCP sets sequence number and flags. FIN and PSH belong to the last segment, CWR to the first.
func (s *Splitter) setTCP(out []byte, last bool) {
	t := out[s.h.L4:]
	binary.BigEndian.PutUint32(t[4:], s.seq+uint32(s.off))
	if !last {
		t[13] &^= FIN | PSH
	}
	if s.n > 0 {
		t[13] &^= CWR
	}
}

func (s *Splitter) setChecksum(out []byte) {
	at := s.h.checksumAt()
	out[at], out[at+1] = 0, 0
	c := ^sum(out[s.h.L4:], pseudoSum(out, s.h.Proto, len(out)-s.h.L4))
	if c == 0 && s.h.Proto == unix.IPPROTO_UDP {
		c = 0xffff
	}
	binary.BigEndian.PutUint16(out[at:], c)
}
