package device

import (
	"sync"
	"sync/atomic"

	"golang.zx2c4.com/wireguard/conn"
	wg "golang.zx2c4.com/wireguard/device"
)

const (
	// maxPacket is the largest packet that the device accepts, the size of a jumbo frame.
	maxPacket = 9000
	// maxQueued limits the messages in a serialQueue.
	maxQueued = 1024
	// maxStaged limits the messages that wait for a session with a peer, and maxStagedAll those of all peers. Beyond
	// that, each peer keeps only fewStaged.
	maxStaged, maxStagedAll, fewStaged = 256, 8192, 16
)

// A message is a packet with its buffer.
type message struct {
	buf    []byte // begins with the header of a transport message
	packet []byte // the part of buf that is in use

	// Of received messages.
	counter  uint64
	session  *session
	endpoint conn.Endpoint
}

// A batch has messages of one peer, in order. It is locked until they are encrypted or decrypted.
type batch struct {
	sync.Mutex
	peer     *Peer
	messages []*message
	next     *batch // in a list

	// For outgoing batches: the session, and the counter of the first message. The others use consecutive counters.
	session *session
	counter uint64

	scratch nonce // for seal and open; on their stack it would escape to the heap
}

// pools keeps messages and batches for reuse.
type pools struct {
	messages, batches sync.Pool
	size              atomic.Int64 // of new buffers
	staged            atomic.Int64 // messages that wait for a session, of all peers
}

// messageSize returns the size of buffers for packets of mtu bytes: a transport message and room for the padding. A
// datagram of 1500 bytes always fits, whatever the peer's MTU is.
func messageSize(mtu int) int {
	return max(mtu+wg.MessageTransportSize+wg.PaddingMultiple, 1536)
}

func (p *pools) init(size, batchSize int) {
	p.size.Store(int64(size))
	p.messages.New = func() any { return &message{buf: make([]byte, p.size.Load())} }
	p.batches.New = func() any { return &batch{messages: make([]*message, 0, min(batchSize, 8))} }
}

func (p *pools) message() *message {
	m := p.messages.Get().(*message)
	if p.tooSmall(m) {
		m.buf = make([]byte, p.size.Load())
	}
	return m
}

// tooSmall reports whether a message's buffer was allocated before EnlargeBuffers raised the size.
func (p *pools) tooSmall(m *message) bool { return len(m.buf) < int(p.size.Load()) }

// EnlargeBuffers makes the device accept packets of n bytes, in both directions. Large buffers cost memory, so the
// device has them only on demand.
func (d *Device) EnlargeBuffers(n int) {
	size := int64(messageSize(min(n, maxPacket)))
	for {
		old := d.pools.size.Load()
		if old >= size || d.pools.size.CompareAndSwap(old, size) {
			return
		}
	}
}

func (p *pools) batch(peer *Peer) *batch {
	b := p.batches.Get().(*batch)
	b.peer = peer
	return b
}

func (p *pools) putMessage(m *message) {
	m.packet, m.session, m.endpoint = nil, nil, nil
	p.messages.Put(m)
}

// put returns a batch and its messages to the pools.
func (p *pools) put(b *batch) {
	for i, m := range b.messages {
		p.putMessage(m)
		b.messages[i] = nil
	}
	b.messages, b.peer, b.session = b.messages[:0], nil, nil
	p.batches.Put(b)
}

// vectors are lists of packets for one system call.
var vectors = sync.Pool{New: func() any { return new([][]byte) }}

func getVector() *[][]byte { return vectors.Get().(*[][]byte) }

func putVector(v *[][]byte) {
	clear(*v)
	*v = (*v)[:0]
	vectors.Put(v)
}
