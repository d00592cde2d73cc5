package device

import (
	"bytes"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/flynn/noise"
	"golang.zx2c4.com/wireguard/conn"
	wg "golang.zx2c4.com/wireguard/device"
	"golang.zx2c4.com/wireguard/tai64n"
)

// The messages of a handshake (paper, 5.4.2 and 5.4.3). Numbers have four bytes, the lowest first.
//
//	initiation: type, sender's index,                   Noise message with a timestamp, mac1, mac2
//	response:   type, sender's index, receiver's index, Noise message without payload,  mac1, mac2
const (
	senderAt, receiverAt         = 4, 8
	initiationBody, responseBody = 8, 12
	macsSize                     = 32
)

var errUnexpected = errors.New("no peer expects it")

// frame returns a message of a handshake with room for its MACs.
func frame(body []byte, header ...uint32) (message []byte) {
	for _, field := range header {
		message = binary.LittleEndian.AppendUint32(message, field)
	}
	return slices.Concat(message, body, make([]byte, macsSize))
}

// sendHandshake sends a message with its MACs. They are computed for each copy, because a cookie may have come.
func (p *Peer) sendHandshake(message []byte) error {
	message = bytes.Clone(message)
	p.macs.AddMacs(message)
	err := p.sendDatagrams([][]byte{message})
	if err != nil {
		p.device.log.Verbosef("%v: send a handshake message of type %d: %v", p, message[0], err)
	}
	return err
}

// SendHandshakeInitiation starts a handshake, unless this side has begun or answered one within wg.RekeyTimeout. It is
// repeated until wg.RekeyAttemptTime after the last call that was no retry.
func (p *Peer) SendHandshakeInitiation(retry bool) error {
	d, x := p.device, &p.exchange
	if !retry {
		x.wantedAt.Store(d.age())
	}
	if d.age() < x.quietUntil.Load() { // without a lock: each packet of an old session comes here
		return nil
	}
	d.identity.RLock()
	defer d.identity.RUnlock()
	x.Lock()
	defer x.Unlock()
	if d.age() < x.quietUntil.Load() || !p.active() {
		return nil
	}
	x.quietUntil.Store(d.age() + int64(wg.RekeyTimeout))
	a, err := p.newAttempt()
	if err != nil {
		return err
	}
	p.timers.retry.set(wg.RekeyTimeout + jitter())
	p.timers.sent(noData)
	return p.start(a)
}

// newAttempt forgets the handshake in progress, and makes an initiation. The caller holds the identity and the
// exchange's lock.
func (p *Peer) newAttempt() (*attempt, error) {
	d := p.device
	p.dropAttempt()
	a := &attempt{timestamp: d.Timestamp(), made: time.Now()}
	rand.Read(a.ephemeral[:])
	state, body, err := a.write(&d.identity, p.key)
	if err != nil {
		return nil, fmt.Errorf("make an initiation: %w", err)
	}
	wipe(state)
	a.index = d.indices.claim(p)
	a.message = frame(body, wg.MessageInitiationType, a.index)
	return a, nil
}

// dropAttempt forgets the handshake in progress, if there is one. The caller holds the exchange's lock.
func (p *Peer) dropAttempt() {
	if a := p.endAttempt(); a != nil {
		p.device.indices.free(a.index)
	}
}

// endAttempt forgets our initiation and returns it, or nil. Its index stays claimed, so that a session can use it.
func (p *Peer) endAttempt() *attempt {
	a := p.exchange.attempt
	if a != nil {
		clear(a.ephemeral[:])
		p.exchange.attempt = nil
		p.timers.resend.clear()
	}
	return a
}

// An initiation is a peer's decrypted and authenticated handshake initiation. Its owner must wipe state.
type initiation struct {
	peer      *Peer
	state     *noise.HandshakeState
	timestamp tai64n.Timestamp
	sender    uint32
}

// openInitiation decrypts an initiation, and finds its peer. The caller holds the identity.
func (d *Device) openInitiation(message []byte) (initiation, error) {
	state, err := d.identity.handshakeState(nil, nil)
	if err != nil {
		return initiation{}, err
	}
	payload, _, _, err := state.ReadMessage(nil, message[initiationBody:len(message)-macsSize])
	if err != nil {
		wipe(state)
		return initiation{}, err
	}
	p := d.LookupPeer(wg.NoisePublicKey(state.PeerStatic()))
	if p == nil || p.key == d.identity.public { // the latter would be our own initiation, reflected
		wipe(state)
		return initiation{}, errUnexpected
	}
	return initiation{p, state, tai64n.Timestamp(payload), binary.LittleEndian.Uint32(message[senderAt:])}, nil
}

// answer returns the session that an initiation leads to, and the response without its MACs. The caller holds the
// identity.
func (in initiation) answer(now time.Time) (*session, []byte, error) {
	body, theirs, ours, err := in.state.WriteMessage(nil, nil)
	if err != nil {
		return nil, nil, err
	}
	s := &session{
		sealer:  transportKey(ours),
		opener:  transportKey(theirs),
		local:   in.peer.device.indices.claim(in.peer),
		remote:  in.sender,
		created: now,
	}
	return s, frame(body, wg.MessageResponseType, s.local, s.remote), nil
}

// respond answers an initiation, if it is a peer's and the exchange accepts it.
func (d *Device) respond(message []byte, from conn.Endpoint) error {
	d.identity.RLock()
	defer d.identity.RUnlock()
	in, err := d.openInitiation(message)
	if err != nil {
		return err
	}
	defer wipe(in.state)
	p, now := in.peer, time.Now()
	p.exchange.Lock()
	defer p.exchange.Unlock()
	if !p.active() || !p.accept(in.timestamp, from, now) {
		return nil
	}
	s, response, err := in.answer(now)
	if err != nil {
		return err
	}
	p.begin(s)
	p.heardHandshake(message, from)
	_ = p.sendResponse(response) // if it is lost, the peer resends its initiation
	return nil
}

// sendResponse sends a response, and keeps it for copies of its initiation. The caller holds the exchange's lock.
func (p *Peer) sendResponse(response []byte) error {
	p.exchange.response = response
	p.exchange.quietUntil.Store(p.device.age() + int64(wg.RekeyTimeout))
	p.timers.sent(noData)
	return p.sendHandshake(response)
}

// complete ends our handshake with a response, if that is authentic. Otherwise nothing changes.
func (p *Peer) complete(message []byte, from conn.Endpoint) error {
	d, x := p.device, &p.exchange
	d.identity.RLock()
	defer d.identity.RUnlock()
	x.Lock()
	defer x.Unlock()
	if !p.active() {
		return errUnexpected
	}
	s, err := p.openResponse(message)
	if err != nil {
		return err
	}
	p.heardHandshake(message, from) // first, so that the session's packets find their path
	p.begin(s)
	return nil
}

// openResponse ends our attempt, and returns its session, if the response is authentic. The caller holds the identity
// and the exchange's lock.
func (p *Peer) openResponse(message []byte) (*session, error) {
	x := &p.exchange
	if x.attempt == nil || x.attempt.index != binary.LittleEndian.Uint32(message[receiverAt:]) {
		return nil, errUnexpected
	}
	state, _, err := x.attempt.write(&p.device.identity, p.key)
	if err != nil {
		return nil, err
	}
	defer wipe(state)
	_, ours, theirs, err := state.ReadMessage(nil, message[responseBody:len(message)-macsSize])
	if err != nil {
		return nil, err
	}
	x.completedAt = time.Now()
	return &session{
		sealer:    transportKey(ours),
		opener:    transportKey(theirs),
		local:     p.endAttempt().index,
		remote:    binary.LittleEndian.Uint32(message[senderAt:]),
		initiator: true,
		created:   x.completedAt,
	}, nil
}

func (p *Peer) heardHandshake(message []byte, from conn.Endpoint) {
	p.route.Heard(from, 0)
	p.rxBytes.Add(uint64(len(message)))
	p.timers.received(noData)
}
