package netstack

import (
	"encoding/binary"
	"net/netip"
	"sync"
	"sync/atomic"
)

const (
	// maxPeerPayload is the most that fits into one datagram between nodes, after its header.
	maxPeerPayload = 65507 - udpHeaderSize
	// tailSize is how many bytes of a larger payload go ahead. The rest then fits, even if the client uses IPv6.
	tailSize   = 128
	serialSize = 4
	// maxTails limits the tails that wait for their bodies. More mean that bodies were lost.
	maxTails = 256
)

// datagramParts sends the very largest datagrams of published ports in two parts, and joins those of other nodes. The
// zero value is ready. Safe for concurrent use.
type datagramParts struct {
	serial atomic.Uint32

	mu    sync.Mutex
	tails map[tailKey][tailSize]byte
}

// tailKey identifies a datagram in two parts. Its header has the kind of the whole.
type tailKey struct {
	node   netip.Addr
	header peerDatagram
	serial uint32
}

// split calls send with each datagram that carries a payload. buffer has room for the largest.
func (s *datagramParts) split(d peerDatagram, payload, buffer []byte, send func([]byte)) {
	if len(payload) <= maxPeerPayload {
		send(append(d.append(buffer[:0]), payload...))
		return
	}
	serial, body := s.serial.Add(1), len(payload)-tailSize
	sendPart := func(part byte, data []byte) {
		header := d
		header.kind |= part
		send(append(binary.BigEndian.AppendUint32(header.append(buffer[:0]), serial), data...))
	}
	sendPart(udpTail, payload[body:])
	sendPart(udpBody, payload[:body])
}

// join returns the whole of a datagram of a node, or false if it is not complete. It appends to payload.
func (s *datagramParts) join(node netip.Addr, d peerDatagram, payload []byte) (peerDatagram, []byte, bool) {
	part := d.kind & (udpTail | udpBody)
	if part == 0 {
		return d, payload, true
	}
	if len(payload) < serialSize+tailSize {
		return d, nil, false
	}
	d.kind &^= part
	key, data := tailKey{node, d, binary.BigEndian.Uint32(payload)}, payload[serialSize:]
	s.mu.Lock()
	defer s.mu.Unlock()
	if part == udpTail {
		if s.tails == nil || len(s.tails) == maxTails {
			s.tails = map[tailKey][tailSize]byte{}
		}
		s.tails[key] = [tailSize]byte(data)
		return d, nil, false
	}
	tail, ok := s.tails[key]
	delete(s.tails, key)
	return d, append(data, tail[:]...), ok
}
