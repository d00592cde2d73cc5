package mesh

import (
	"encoding/binary"
	"net/netip"
	"time"
)

// Nodes find the paths to each other with messages inside their WireGuard session, so that only the peer can have sent
// them. The first byte is 0, which is not an IP version, and the second is the kind.
const (
	kindPing       = 1 // "did this arrive?"
	kindPong       = 2 // the answer, on the path on which the ping came
	kindCandidates = 3 // addresses at which the sender may be reached
	kindMoved      = 4 // the sender has left its path for the one that this message takes
)

const (
	// maxCandidates limits the addresses of a message.
	maxCandidates = 8
	addrSize      = 1 + 16 + 2 // family, address, port
)

// ping asks whether a path works. The answer repeats it.
type ping struct {
	path   uint16
	sentAt int64 // on the sender's clock, in nanoseconds
	// sent is how many datagrams the sender has sent to the receiver so far.
	sent uint64
	// large is set if the message is as large as the largest packet.
	large bool
}

const pingSize = 2 + 2 + 8 + 8 + 1

// encode returns the message, padded with zeros to at least size bytes.
func (p ping) encode(size int) []byte {
	b := append(make([]byte, 0, max(size, pingSize)), 0, kindPing)
	b = binary.BigEndian.AppendUint16(b, p.path)
	b = binary.BigEndian.AppendUint64(b, uint64(p.sentAt))
	b = binary.BigEndian.AppendUint64(b, p.sent)
	large := byte(0)
	if p.large {
		large = 1
	}
	return append(b, large)[:max(size, pingSize)]
}

func decodePing(b []byte) (p ping, ok bool) {
	if len(b) < pingSize {
		return p, false
	}
	return ping{
		path:   binary.BigEndian.Uint16(b[2:]),
		sentAt: int64(binary.BigEndian.Uint64(b[4:])),
		sent:   binary.BigEndian.Uint64(b[12:]),
		large:  b[20] == 1,
	}, true
}

// pong is the answer to a ping.
type pong struct {
	ping
	// received is how many datagrams have arrived from the sender of the ping so far.
	received uint64
	// seen is the address that the ping came from.
	seen netip.AddrPort
	// nat is the kind of NAT that the sender of the answer is behind.
	nat NAT
}

const pongSize = pingSize + 8 + addrSize + 1

func (p pong) encode() []byte {
	b := p.ping.encode(0)
	b[1] = kindPong
	b = binary.BigEndian.AppendUint64(b, p.received)
	return append(appendAddr(b, p.seen), byte(p.nat))
}

func decodePong(b []byte) (p pong, ok bool) {
	if len(b) < pongSize {
		return p, false
	}
	p.ping, _ = decodePing(b)
	p.received = binary.BigEndian.Uint64(b[pingSize:])
	p.seen = readAddr(b[pingSize+8:])
	p.nat = NAT(b[pongSize-1])
	return p, true
}

// moved says that the sender has left a path that has failed.
type moved struct {
	avoid time.Duration // for how long; in milliseconds on the wire
}

func (m moved) encode() []byte {
	return binary.BigEndian.AppendUint32([]byte{0, kindMoved}, uint32(m.avoid.Milliseconds()))
}

func decodeMoved(b []byte) (m moved, ok bool) {
	if len(b) < 2+4 {
		return m, false
	}
	return moved{avoid: min(time.Duration(binary.BigEndian.Uint32(b[2:]))*time.Millisecond, lastPenalty)}, true
}

// candidates are addresses at which a node may be reached.
type candidates []netip.AddrPort

func (c candidates) encode() []byte {
	c = c[:min(len(c), maxCandidates)]
	b := []byte{0, kindCandidates, byte(len(c))}
	for _, a := range c {
		b = appendAddr(b, a)
	}
	return b
}

func decodeCandidates(b []byte) (c candidates) {
	if len(b) < 3 {
		return nil
	}
	n := min(int(b[2]), maxCandidates)
	for b = b[3:]; n > 0 && len(b) >= addrSize; n, b = n-1, b[addrSize:] {
		if a := readAddr(b); a.IsValid() {
			c = append(c, a)
		}
	}
	return c
}

func appendAddr(b []byte, a netip.AddrPort) []byte {
	family := byte(0)
	switch ip := a.Addr().Unmap(); {
	case ip.Is4():
		family = 4
	case ip.Is6():
		family = 6
	}
	ip := [16]byte{}
	if family != 0 {
		ip = a.Addr().As16()
	}
	b = append(append(b, family), ip[:]...)
	return binary.BigEndian.AppendUint16(b, a.Port())
}

func readAddr(b []byte) netip.AddrPort {
	ip := netip.AddrFrom16([16]byte(b[1:17]))
	port := binary.BigEndian.Uint16(b[17:])
	switch b[0] {
	case 4:
		return netip.AddrPortFrom(ip.Unmap(), port)
	case 6:
		return netip.AddrPortFrom(ip, port)
	}
	return netip.AddrPort{}
}
