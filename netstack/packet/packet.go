package packet

import (
	"encoding/binary"
	"net/netip"
	"sync"
	"sync/atomic"

	"golang.org/x/sys/unix"
)

const (
	// MaxSize is the size of the largest IP packet, super-packets included.
	MaxSize = 65535
	// SmallSize is the size of the largest IP packet that a small buffer holds.
	SmallSize = 2048 - headroom
	// headroom is kept free in front of the IP packet in each buffer. A virtio-net and an Ethernet header fit, so a
	// frame can be written without a copy.
	headroom = 64
	// largeBuffer is the size of a large buffer: MaxSize and headroom, rounded up to what the allocator returns anyway.
	largeBuffer = 9 * 8192
	// maxLarge and maxSmall bound the buffers in use. When there are so many, packets are dropped.
	maxLarge = 1024
	maxSmall = 16384
)

// A Packet is an IP packet or super-packet.
//
// Its owner must call Release once, or pass it on with Take. A function that gets a *Packet or a []Packet borrows it
// for the duration of the call. It may change the header and the IP bytes, and may keep the packet with Take. The
// caller calls Release afterwards in any case: that does nothing for a packet that was taken.
type Packet struct {
	Vnet VnetHeader
	// IP are the bytes of the packet. They must not be used after Release.
	IP  []byte
	buf *buffer
}

// New returns a packet with n undefined IP bytes. It returns false if n is more than MaxSize, or too many buffers are
// in use.
func New(n int) (Packet, bool) {
	if n > MaxSize {
		return Packet{}, false
	}
	b := getBuffer(n)
	if b == nil {
		return Packet{}, false
	}
	return Packet{buf: b, IP: b.b[headroom : headroom+n]}, true
}

// Copy returns a new packet with these IP bytes and a zero VnetHeader.
func Copy(ip []byte) (Packet, bool) {
	p, ok := New(len(ip))
	copy(p.IP, ip)
	return p, ok
}

// Take moves the packet out of p, which is empty afterwards.
func (p *Packet) Take() Packet {
	q := *p
	*p = Packet{}
	return q
}

// TakeSmall is Take for a packet of at most SmallSize bytes. If its buffer is a large one, it returns a copy in a small
// one, and p stays as it is.
func (p *Packet) TakeSmall() (Packet, bool) {
	if len(p.buf.b) <= headroom+SmallSize {
		return p.Take(), true
	}
	q, ok := Copy(p.IP)
	q.Vnet = p.Vnet
	return q, ok
}

// Release gives the buffer back and empties p.
func (p *Packet) Release() {
	if p.buf != nil {
		p.buf.put()
	}
	*p = Packet{}
}

// ReleaseAll calls Release for each packet.
func ReleaseAll(pkts []Packet) {
	for i := range pkts {
		pkts[i].Release()
	}
}

// Empty reports whether p has no buffer, such as after Take or Release.
func (p *Packet) Empty() bool { return p.buf == nil }

// Frame returns the buffer from n bytes in front of the IP packet to its end. n is at most 64.
func (p *Packet) Frame(n int) []byte { return p.buf.b[headroom-n:] }

// Src returns the source address of a packet. Its header must have been checked.
func Src(ip []byte) netip.Addr {
	if ip[0]>>4 == 4 {
		return netip.AddrFrom4([4]byte(ip[12:16]))
	}
	return netip.AddrFrom16([16]byte(ip[8:24]))
}

// Dst returns the destination address of a packet. Its header must have been checked.
func Dst(ip []byte) netip.Addr {
	if ip[0]>>4 == 4 {
		return netip.AddrFrom4([4]byte(ip[16:20]))
	}
	return netip.AddrFrom16([16]byte(ip[24:40]))
}

// addrs returns the source and destination addresses as they are in the packet.
func addrs(ip []byte) []byte {
	if ip[0]>>4 == 4 {
		return ip[12:20]
	}
	return ip[8:40]
}

// A buffer is pooled memory. Small ones hold an ordinary packet, large ones any.
type buffer struct {
	b []byte
}

var (
	largePool = sync.Pool{New: func() any { return &buffer{b: make([]byte, largeBuffer)} }}
	smallPool = sync.Pool{New: func() any { return &buffer{b: make([]byte, headroom+SmallSize)} }}
	largeUsed atomic.Int64
	smallUsed atomic.Int64
)

// BufferBytes returns the size of all buffers in use.
func BufferBytes() int64 { return largeUsed.Load()*largeBuffer + smallUsed.Load()*(headroom+SmallSize) }

// getBuffer returns a buffer for n bytes of IP, or nil if too many are in use.
func getBuffer(n int) *buffer {
	pool, used, limit := &largePool, &largeUsed, int64(maxLarge)
	if n <= SmallSize {
		pool, used, limit = &smallPool, &smallUsed, maxSmall
	}
	if used.Add(1) > limit {
		used.Add(-1)
		return nil
	}
	return pool.Get().(*buffer)
}

func (b *buffer) put() {
	if len(b.b) > headroom+SmallSize {
		largeUsed.Add(-1)
		largePool.Put(b)
		return
	}
	smallUsed.Add(-1)
	smallPool.Put(b)
}

// VnetLen is the length of an encoded VnetHeader.
const VnetLen = 10

// A VnetHeader is the virtio-net header in front of each frame of a link (virtio 1.2 section 5.1.6,
// linux/virtio_net.h). Flags and GSOType have the values of unix.VIRTIO_NET_HDR_*.
type VnetHeader struct {
	Flags   uint8
	GSOType uint8
	// HdrLen is a hint only, and is never trusted.
	HdrLen uint16
	// GSOSize is the payload of each segment of a super-packet.
	GSOSize uint16
	// CsumStart counts from the first byte of the IP header, CsumOffset from there.
	CsumStart  uint16
	CsumOffset uint16
}

// Decode reads the header at the start of b, in the machine's byte order.
func (h *VnetHeader) Decode(b []byte) {
	_ = b[VnetLen-1]
	h.Flags, h.GSOType = b[0], b[1]
	h.HdrLen = binary.NativeEndian.Uint16(b[2:])
	h.GSOSize = binary.NativeEndian.Uint16(b[4:])
	h.CsumStart = binary.NativeEndian.Uint16(b[6:])
	h.CsumOffset = binary.NativeEndian.Uint16(b[8:])
}

// Encode writes the header to the start of b.
func (h *VnetHeader) Encode(b []byte) {
	_ = b[VnetLen-1]
	b[0], b[1] = h.Flags, h.GSOType
	binary.NativeEndian.PutUint16(b[2:], h.HdrLen)
	binary.NativeEndian.PutUint16(b[4:], h.GSOSize)
	binary.NativeEndian.PutUint16(b[6:], h.CsumStart)
	binary.NativeEndian.PutUint16(b[8:], h.CsumOffset)
}

// NeedsCsum reports whether the transport checksum is partial: the field only has the folded sum of the pseudo header.
func (h *VnetHeader) NeedsCsum() bool { return h.Flags&unix.VIRTIO_NET_HDR_F_NEEDS_CSUM != 0 }

// GSO returns the kind of super-packet, without the ECN bit that may be added for TCP.
func (h *VnetHeader) GSO() uint8 { return h.GSOType &^ unix.VIRTIO_NET_HDR_GSO_ECN }
