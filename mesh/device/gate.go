package device

import (
	"encoding/binary"
	"errors"
	"sync/atomic"

	"golang.zx2c4.com/wireguard/conn"
	wg "golang.zx2c4.com/wireguard/device"
	"golang.zx2c4.com/wireguard/ratelimiter"
)

// busyQueue is how many waiting messages of handshakes mean that the device is under load.
const busyQueue = wg.QueueHandshakeSize / 8

// A gate protects the expensive part of handshakes (paper, 5.3). A sender must know the device's public key. Under load
// it must also prove its address with a cookie, and each address is rate-limited.
type gate struct {
	queue     chan *message
	cookies   wg.CookieChecker
	limiter   ratelimiter.Ratelimiter
	busyUntil atomic.Int64 // by Device.age
}

var (
	errMAC1   = errors.New("its mac1 is wrong")
	errCookie = errors.New("its cookie is not authentic")
	errRate   = errors.New("its address sends too many")
)

// handshakeSizes has the size for each type of message in a handshake.
var handshakeSizes = map[uint32]int{
	wg.MessageInitiationType:  wg.MessageInitiationSize,
	wg.MessageResponseType:    wg.MessageResponseSize,
	wg.MessageCookieReplyType: wg.MessageCookieReplySize,
}

// enqueue queues a handshake message. It returns false if the type or size is wrong, or the queue is full.
func (g *gate) enqueue(m *message) bool {
	if len(m.packet) != handshakeSizes[binary.LittleEndian.Uint32(m.packet)] {
		return false
	}
	select {
	case g.queue <- m:
		return true
	default:
		return false
	}
}

// isUnderLoad reports whether handshakes need a cookie: too many have waited within wg.UnderLoadAfterTime.
func (d *Device) isUnderLoad() bool {
	if len(d.gate.queue) >= busyQueue {
		d.gate.busyUntil.Store(d.age() + int64(wg.UnderLoadAfterTime))
	}
	return d.age() < d.gate.busyUntil.Load()
}

// handshaker processes the gate's queue until the device is closed.
func (d *Device) handshaker() {
	for {
		select {
		case m := <-d.gate.queue:
			if err := d.handshake(m.packet, m.endpoint); err != nil {
				d.log.Verbosef("drop a handshake message from %s: %v", m.endpoint.DstToString(), err)
			}
			d.pools.putMessage(m)
		case <-d.closed:
			return
		}
	}
}

// handshake processes a message that has the size of its type.
func (d *Device) handshake(message []byte, from conn.Endpoint) error {
	switch {
	case message[0] == wg.MessageCookieReplyType:
		return d.takeCookie(message)
	case !d.gate.cookies.CheckMAC1(message):
		return errMAC1
	case !d.isUnderLoad():
	case !d.gate.cookies.CheckMAC2(message, from.DstToBytes()):
		return d.giveCookie(message, from)
	case !d.gate.limiter.Allow(from.DstIP()):
		return errRate
	}
	if message[0] == wg.MessageInitiationType {
		return d.respond(message, from)
	}
	p := d.indices.lookup(binary.LittleEndian.Uint32(message[receiverAt:])).peer
	if p == nil {
		return errUnexpected
	}
	if err := p.complete(message, from); err != nil {
		return err
	}
	p.sendKeepalive() // the responder cannot send before it has received
	return nil
}

// giveCookie answers a message with the cookie for its sender's address (paper, 5.4.7).
func (d *Device) giveCookie(message []byte, to conn.Endpoint) error {
	reply, err := d.gate.cookies.CreateReply(message, binary.LittleEndian.Uint32(message[senderAt:]), to.DstToBytes())
	if err != nil {
		return err
	}
	datagram, err := binary.Append(nil, binary.LittleEndian, reply)
	if err != nil {
		return err
	}
	return d.bind.Send([][]byte{datagram}, to)
}

// takeCookie stores the cookie of a reply for later handshake messages to that peer. It resends nothing, because the
// timers will do so anyway.
func (d *Device) takeCookie(message []byte) error {
	var reply wg.MessageCookieReply
	if _, err := binary.Decode(message, binary.LittleEndian, &reply); err != nil {
		return err
	}
	if p := d.indices.lookup(reply.Receiver).peer; p == nil || !p.macs.ConsumeReply(&reply) {
		return errCookie
	}
	return nil
}
