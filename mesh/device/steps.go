package device

import (
	"encoding/binary"
	"errors"
	"time"

	wg "golang.zx2c4.com/wireguard/device"
)

// steps is the state of a handshake that the caller drives step by step, transporting the messages itself. At most one
// field is set. The device need not be up. Any other handshake with the peer, or a change of the key, cancels it.
type steps struct {
	consumed *initiation // waits for CreateMessageResponse
	derived  *session    // waits for BeginSymmetricSession
}

var (
	errRemoved      = errors.New("the peer was removed")
	errNoInitiation = errors.New("no initiation of the peer waits for a response")
	errUnfinished   = errors.New("no handshake with the peer has just ended")
)

// dropSteps forgets the steps so far. The caller holds the exchange's lock.
func (p *Peer) dropSteps() {
	s := &p.exchange.steps
	if s.consumed != nil {
		wipe(s.consumed.state)
	}
	p.device.indices.release(s.derived)
	*s = steps{}
}

// eraseLater makes sure that the keys of a handshake do not stay if the caller abandons it.
func (p *Peer) eraseLater() {
	if !p.timers.erase.pending() {
		p.timers.erase.set(eraseAfter)
	}
}

// CreateMessageInitiation begins a handshake, and returns its first message without MACs. It sends nothing. The
// response may come through the bind or through ConsumeMessageResponse.
func (d *Device) CreateMessageInitiation(p *Peer) (*wg.MessageInitiation, error) {
	d.identity.RLock()
	defer d.identity.RUnlock()
	p.exchange.Lock()
	defer p.exchange.Unlock()
	if p.removed.Load() {
		return nil, errRemoved
	}
	a, err := p.newAttempt()
	if err != nil {
		return nil, err
	}
	p.exchange.attempt = a
	p.eraseLater()
	return decode[wg.MessageInitiation](a.message)
}

// ConsumeMessageInitiation returns the peer that has made an initiation, or nil if the initiation is not authentic, is
// a replay, follows the last too soon, or is a standby peer's. It ignores the MACs. The next step is
// CreateMessageResponse or SendHandshakeResponse.
func (d *Device) ConsumeMessageInitiation(msg *wg.MessageInitiation) *Peer {
	if msg.Type != wg.MessageInitiationType {
		return nil
	}
	d.identity.RLock()
	defer d.identity.RUnlock()
	in, err := d.openInitiation(encode(msg))
	if err != nil {
		return nil
	}
	p, x, now := in.peer, &in.peer.exchange, time.Now()
	x.Lock()
	defer x.Unlock()
	fresh := in.timestamp.After(x.latest) && now.Sub(x.acceptedAt) > wg.HandshakeInitationRate
	if fresh && x.standby {
		p.reportStandby(now)
	}
	if !fresh || x.standby || p.removed.Load() {
		wipe(in.state)
		return nil
	}
	p.dropAttempt()
	x.latest, x.acceptedAt, x.response = in.timestamp, now, nil
	x.steps.consumed = &in
	p.eraseLater()
	return p
}

// CreateMessageResponse returns the response to the initiation that was consumed, without MACs. It sends nothing. The
// next step is BeginSymmetricSession.
func (d *Device) CreateMessageResponse(p *Peer) (*wg.MessageResponse, error) {
	d.identity.RLock()
	defer d.identity.RUnlock()
	p.exchange.Lock()
	defer p.exchange.Unlock()
	s, response, err := p.answerConsumed()
	if err != nil {
		return nil, err
	}
	p.exchange.steps.derived = s
	return decode[wg.MessageResponse](response)
}

// SendHandshakeResponse answers the initiation that was consumed through the peer's Route, and begins the session.
func (p *Peer) SendHandshakeResponse() error {
	p.device.identity.RLock()
	defer p.device.identity.RUnlock()
	p.exchange.Lock()
	defer p.exchange.Unlock()
	s, response, err := p.answerConsumed()
	if err != nil {
		return err
	}
	p.begin(s)
	return p.sendResponse(response)
}

// answerConsumed answers the initiation that was consumed, once. The caller holds the identity and the exchange's lock.
func (p *Peer) answerConsumed() (*session, []byte, error) {
	in := p.exchange.steps.consumed
	if in == nil {
		return nil, nil, errNoInitiation
	}
	defer p.dropSteps()
	return in.answer(time.Now())
}

// ConsumeMessageResponse returns the peer whose handshake a response ends, or nil if the response is not authentic or
// not expected. It ignores the MACs. The next step is BeginSymmetricSession.
func (d *Device) ConsumeMessageResponse(msg *wg.MessageResponse) *Peer {
	p := d.indices.lookup(msg.Receiver).peer
	if p == nil || msg.Type != wg.MessageResponseType {
		return nil
	}
	d.identity.RLock()
	defer d.identity.RUnlock()
	p.exchange.Lock()
	defer p.exchange.Unlock()
	s, err := p.openResponse(encode(msg))
	if err != nil {
		return nil
	}
	p.exchange.steps.derived = s
	return p
}

// BeginSymmetricSession begins the session after CreateMessageResponse or ConsumeMessageResponse. The initiator can
// send in it at once, and the responder after it has received in it.
func (p *Peer) BeginSymmetricSession() error {
	p.exchange.Lock()
	defer p.exchange.Unlock()
	s := p.exchange.steps.derived
	if s == nil {
		return errUnfinished
	}
	p.exchange.steps.derived = nil
	p.begin(s)
	return nil
}

// handshakeMessage is a message of a handshake, as a struct with the layout of the datagram.
type handshakeMessage interface {
	wg.MessageInitiation | wg.MessageResponse
}

func encode[M handshakeMessage](msg *M) []byte {
	datagram, _ := binary.Append(nil, binary.LittleEndian, msg) // all fields have a fixed size
	return datagram
}

func decode[M handshakeMessage](datagram []byte) (*M, error) {
	msg := new(M)
	if _, err := binary.Decode(datagram, binary.LittleEndian, msg); err != nil {
		return nil, err
	}
	return msg, nil
}
