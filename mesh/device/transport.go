package device

import (
	"encoding/binary"

	"golang.org/x/crypto/chacha20poly1305"
	wg "golang.zx2c4.com/wireguard/device"
)

// A transport message (paper, 5.4.6) has its type, the receiver's index and a counter, and then the padded packet,
// encrypted.

// A nonce is four zeros and a message's counter.
type nonce [chacha20poly1305.NonceSize]byte

func (n *nonce) of(counter uint64) []byte {
	binary.LittleEndian.PutUint64(n[4:], counter)
	return n[:]
}

// padding returns how many zeros follow a packet: up to a multiple of 16, but not beyond the MTU. Of a larger packet,
// the part beyond a multiple of the MTU counts.
func padding(size, mtu int) int {
	if size > mtu {
		size %= mtu
	}
	return min(-size&(wg.PaddingMultiple-1), mtu-size)
}

// seal returns the transport message for a packet of size bytes, which is in buf behind the room for the header. It
// uses buf if that is large enough.
func (s *session) seal(buf []byte, size, mtu int, counter uint64, n *nonce) []byte {
	header := binary.LittleEndian.AppendUint32(buf[:0], wg.MessageTransportType)
	header = binary.LittleEndian.AppendUint32(header, s.remote)
	header = binary.LittleEndian.AppendUint64(header, counter)
	padded := append(buf[len(header):][:size], make([]byte, padding(size, mtu))...)
	return s.sealer.Seal(header, n.of(counter), padded, nil)
}

// seal turns the packets into transport messages, in their buffers.
func (b *batch) seal(mtu int) {
	for i, m := range b.messages {
		m.packet = b.session.seal(m.buf, len(m.packet), mtu, b.counter+uint64(i), &b.scratch)
	}
}

// open decrypts the transport messages in place. If a message is not authentic, its packet becomes nil.
func (b *batch) open() {
	for _, m := range b.messages {
		m.counter = binary.LittleEndian.Uint64(m.packet[wg.MessageTransportOffsetCounter:])
		sealed := m.packet[wg.MessageTransportHeaderSize:]
		m.packet, _ = m.session.opener.Open(sealed[:0], b.scratch.of(m.counter), sealed, nil)
	}
}
