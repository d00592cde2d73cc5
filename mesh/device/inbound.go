package device

import (
	"encoding/binary"
	"errors"
	"net"
	"time"

	"golang.zx2c4.com/wireguard/conn"
	wg "golang.zx2c4.com/wireguard/device"
)

// receivePause is how long a receiver waits after an error of its socket.
const receivePause = time.Second / 3

// receiver receives datagrams until its socket is closed. There is one for each ReceiveFunc of the Bind. A size that is
// larger than its buffer means that the datagram was truncated. That happens to the first one after a peer has begun to
// send larger packets.
func (d *Device) receiver(size int, receive conn.ReceiveFunc) {
	var (
		messages  = make([]*message, size)
		bufs      = make([][]byte, size)
		sizes     = make([]int, size)
		endpoints = make([]conn.Endpoint, size)
		batches   = make([]*batch, 0, size)
		bufSize   int64 // of messages
	)
	for {
		if now := d.pools.size.Load(); now != bufSize {
			for i := range messages {
				messages[i] = d.pools.message()
				bufs[i] = messages[i].buf
			}
			bufSize = now
		}
		n, err := receive(bufs, sizes, endpoints)
		if errors.Is(err, net.ErrClosed) {
			return
		} else if err != nil {
			d.log.Verbosef("receive datagrams: %v", err)
			time.Sleep(receivePause)
			continue
		}
		now := time.Now()
		var last owner // of the last transport message, which had this index
		var index uint32
		var b *batch
		for i, m := range messages[:n] {
			if sizes[i] < wg.MinMessageSize {
				continue
			}
			whole := sizes[i] <= len(m.buf)
			m.packet, m.endpoint = m.buf[:min(sizes[i], len(m.buf))], endpoints[i]
			if binary.LittleEndian.Uint32(m.packet[:4]) != wg.MessageTransportType {
				if !d.gate.enqueue(m) {
					continue
				}
			} else {
				receiver := binary.LittleEndian.Uint32(m.packet[wg.MessageTransportOffsetReceiver:])
				if b == nil || receiver != index {
					last, index = d.indices.lookup(receiver), receiver
					b = nil
					if last.session != nil && now.Sub(last.session.created) <= wg.RejectAfterTime {
						batches, b = d.batchOf(batches, last.peer)
					}
				}
				if b != nil && !whole {
					d.EnlargeBuffers(sizes[i])
				}
				if b == nil || !whole {
					continue
				}
				m.session = last.session
				b.messages = append(b.messages, m)
			}
			messages[i] = d.pools.message()
			bufs[i] = messages[i].buf
		}
		for i, b := range batches {
			b.peer.receive(b)
			batches[i] = nil
		}
		batches = batches[:0]
	}
}

// receive decrypts a batch and writes its packets: directly, if it is small and no other is being written. If too many
// messages wait, the batch is dropped.
func (p *Peer) receive(b *batch) {
	d := p.device
	switch {
	case !p.active():
		d.pools.put(b)
	case len(b.messages) <= d.direct && p.inbound.tryAcquire():
		b.open()
		p.deliver(b)
		p.inbound.release()
	default:
		b.Lock()
		if !p.inbound.push(b) {
			b.Unlock()
			d.pools.put(b)
			return
		}
		d.delegate(b)
	}
}

// deliver writes decrypted packets to the tun.Device, except for duplicates and those whose source is not the peer's.
// The peer's serialQueue never calls it concurrently.
func (p *Peer) deliver(b *batch) {
	d := p.device
	defer d.pools.put(b)
	if !p.active() {
		return
	}
	bufs := getVector()
	defer putVector(bufs)
	var latest conn.Endpoint // of the last valid message
	var received uint64
	count, data := 0, false
	var allowed []byte // the last source that was looked up and is the peer's
	for _, m := range b.messages {
		if m.packet == nil || !m.session.window.ValidateCounter(m.counter, wg.RejectAfterMessages) {
			continue
		}
		if p.confirm(m.session) {
			p.route.Heard(m.endpoint, 0)
			p.sendStagedPackets()
		}
		received += uint64(wg.MessageTransportSize + len(m.packet))
		if len(m.packet) > 0 && m.packet[0]>>4 == 0 { // no version of IP
			if count > 0 { // the answer to a ping reports how many have arrived
				p.route.Heard(latest, count)
				count = 0
			}
			p.route.Control(m.packet, m.endpoint)
			continue
		}
		latest = m.endpoint
		count++
		if len(m.packet) == 0 { // a keepalive
			continue
		}
		data = true
		source, _, size := ipHeader(m.packet)
		wellFormed := size != 0 && size <= len(m.packet)
		acceptable := wellFormed && (string(source) == string(allowed) || d.allowed.lookup(source) == p)
		if !acceptable {
			d.log.Verbosef("%v: drop a packet that is malformed, or not from its addresses", p)
			continue
		}
		allowed = source
		*bufs = append(*bufs, m.buf[:wg.MessageTransportHeaderSize+size]) // without the padding
	}
	if count > 0 {
		p.route.Heard(latest, count)
	}
	if received > 0 {
		p.rxBytes.Add(received)
		p.renewAfterReceiving()
		p.timers.received(data)
	}
	if len(*bufs) > 0 {
		if _, err := d.tun.Write(*bufs, wg.MessageTransportHeaderSize); err != nil && p.active() {
			d.log.Errorf("write packets: %v", err)
		}
	}
}
