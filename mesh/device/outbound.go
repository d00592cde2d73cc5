package device

import (
	"errors"
	"os"
	"slices"
	"sync"
	"sync/atomic"

	wg "golang.zx2c4.com/wireguard/device"
	"golang.zx2c4.com/wireguard/tun"
)

// A Source has packets to send.
type Source interface {
	// Fill writes packets into the buffers, behind offset bytes, and their lengths into sizes. It returns how many.
	Fill(bufs [][]byte, sizes []int, offset int) int
}

// A sender has what a goroutine needs to send packets: buffers, and the batches that they become.
type sender struct {
	messages []*message
	bufs     [][]byte
	sizes    []int
	batches  []*batch
}

func (d *Device) newSender() *sender {
	size := d.BatchSize()
	return &sender{
		messages: make([]*message, size),
		bufs:     make([][]byte, size),
		sizes:    make([]int, size),
		batches:  make([]*batch, 0, 4),
	}
}

// buffers returns up to n buffers, and where to write the sizes of their packets.
func (s *sender) buffers(n int, pools *pools) ([][]byte, []int) {
	n = min(n, len(s.messages))
	for i, m := range s.messages[:n] {
		if m == nil || pools.tooSmall(m) {
			m = pools.message()
			s.messages[i], s.bufs[i] = m, m.buf
		}
	}
	return s.bufs[:n], s.sizes[:n]
}

// Send sends up to n packets from a source, in the caller's goroutine. It returns when they are sent, or wait for a
// session.
func (d *Device) Send(n int, from Source) {
	s := d.senders.Get().(*sender)
	bufs, sizes := s.buffers(n, &d.pools)
	d.send(s, from.Fill(bufs, sizes, wg.MessageTransportHeaderSize))
	d.senders.Put(s)
}

// send sends the first n packets of a sender, each to its peer.
func (d *Device) send(s *sender, n int) {
	var last []byte // the address of b's peer
	var b *batch
	for i, m := range s.messages[:n] {
		m.packet = m.buf[wg.MessageTransportHeaderSize:][:max(0, s.sizes[i])]
		_, to, _ := ipHeader(m.packet)
		if to == nil {
			continue
		}
		if b == nil || string(to) != string(last) {
			peer := d.allowed.lookup(to)
			if peer == nil {
				continue
			}
			s.batches, b = d.batchOf(s.batches, peer)
			last = to
		}
		b.messages = append(b.messages, m)
		s.messages[i] = nil
	}
	for i, b := range s.batches {
		b.peer.send(b)
		s.batches[i] = nil
	}
	s.batches = s.batches[:0]
}

// reader sends the packets of the tun.Device, and closes the device when that fails.
func (d *Device) reader() {
	s := d.newSender()
	for {
		bufs, sizes := s.buffers(len(s.messages), &d.pools)
		n, err := d.tun.Read(bufs, sizes, wg.MessageTransportHeaderSize)
		d.send(s, n)
		if err == nil || errors.Is(err, tun.ErrTooManySegments) { // the latter only loses packets
			continue
		}
		if !errors.Is(err, os.ErrClosed) {
			d.log.Errorf("read packets: %v", err)
		}
		if !d.isClosed() {
			go d.Close() // it waits for this goroutine
		}
		return
	}
}

// batchOf returns a peer's batch among those of one read, and adds it if there is none. Most reads have packets for one
// or two peers.
func (d *Device) batchOf(batches []*batch, peer *Peer) ([]*batch, *batch) {
	for _, batche := range slices.Backward(batches) {
		if batche.peer == peer {
			return batches, batche
		}
	}
	b := d.pools.batch(peer)
	return append(batches, b), b
}

// sendKeepalive sends a message without a packet, unless packets wait, which serve as well.
func (p *Peer) sendKeepalive() {
	if p.staged.messages.Load() > 0 {
		p.sendStagedPackets()
		return
	}
	b := p.device.pools.batch(p)
	b.messages = append(b.messages, p.device.pools.message())
	p.send(b)
}

// send sends a batch, or stages it until there is a session.
func (p *Peer) send(b *batch) {
	if p.staged.messages.Load() == 0 {
		if s := p.session(); s != nil && p.transmit(b, s) {
			return
		}
	}
	p.stage(b)
	p.sendStagedPackets()
}

// staged is the list of a peer's batches that wait for a session.
type staged struct {
	sync.Mutex
	first, last *batch
	messages    atomic.Int64
}

// stage appends a batch to those that wait for a session. If there are too many messages, the oldest batches are
// dropped.
func (p *Peer) stage(b *batch) {
	pools, n := &p.device.pools, int64(len(b.messages))
	p.staged.Lock()
	defer p.staged.Unlock()
	for own := p.staged.messages.Load(); own > 0 && own+n > fewStaged; own = p.staged.messages.Load() {
		if own+n <= maxStaged && pools.staged.Load()+n <= maxStagedAll {
			break
		}
		pools.put(p.unstage())
	}
	if p.staged.last == nil {
		p.staged.first = b
	} else {
		p.staged.last.next = b
	}
	p.staged.last = b
	p.staged.messages.Add(n)
	pools.staged.Add(n)
}

// unstage removes the oldest staged batch, and returns nil if there is none. The caller holds staged.
func (p *Peer) unstage() *batch {
	b := p.staged.first
	if b == nil {
		return nil
	}
	p.staged.first, b.next = b.next, nil
	if p.staged.first == nil {
		p.staged.last = nil
	}
	p.staged.messages.Add(-int64(len(b.messages)))
	p.device.pools.staged.Add(-int64(len(b.messages)))
	return b
}

// sendStagedPackets sends the staged packets if there is a session, and otherwise starts a handshake. It drops them if
// the peer is not active, which covers packets that were staged after Peer.reset flushed the list.
func (p *Peer) sendStagedPackets() {
	for p.staged.messages.Load() > 0 {
		if !p.active() {
			p.FlushStagedPackets()
			return
		}
		s := p.session()
		if s == nil {
			p.renew()
			return
		}
		p.staged.Lock()
		b := p.unstage()
		p.staged.Unlock()
		if b == nil {
			return
		}
		if !p.transmit(b, s) {
			p.stage(b)
		}
	}
}

// transmit encrypts a batch and sends it: directly, if it is small and no other is being sent. It returns false if the
// session has no counters left for the batch.
//
// Batches enter the queue in the order of their counters. A goroutine that finds the queue full blocks the others,
// because the peer's replay window rejects a message that a few thousand later ones have overtaken.
func (p *Peer) transmit(b *batch, s *session) bool {
	d := p.device
	p.sending.Lock()
	first, ok := s.reserve(len(b.messages))
	if !ok {
		p.sending.Unlock()
		return false
	}
	b.session, b.counter = s, first
	if len(b.messages) <= d.direct && p.outbound.tryAcquire() {
		p.sending.Unlock()
		b.seal(d.mtu)
		p.transmitSealed(b)
		p.outbound.release()
		return true
	}
	b.Lock()
	p.outbound.push(b)
	p.sending.Unlock()
	d.delegate(b)
	return true
}

// FlushStagedPackets drops the packets that wait for a session.
func (p *Peer) FlushStagedPackets() {
	p.staged.Lock()
	defer p.staged.Unlock()
	for b := p.unstage(); b != nil; b = p.unstage() {
		p.device.pools.put(b)
	}
}

// transmitSealed sends an encrypted batch.
func (p *Peer) transmitSealed(b *batch) {
	defer p.device.pools.put(b)
	if !p.active() {
		return
	}
	datagrams := getVector()
	defer putVector(datagrams)
	data := false
	for _, m := range b.messages {
		data = data || len(m.packet) > wg.MessageKeepaliveSize
		*datagrams = append(*datagrams, m.packet)
	}
	p.timers.sent(data) // before the answer can come
	if err := p.sendDatagrams(*datagrams); err != nil {
		p.device.log.Errorf("%v: send packets: %v", p, err)
		return
	}
	p.renewAfterSending()
}
