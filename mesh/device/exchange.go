package device

import (
	"bytes"
	"sync"
	"sync/atomic"
	"time"

	"golang.zx2c4.com/wireguard/conn"
	wg "golang.zx2c4.com/wireguard/device"
	"golang.zx2c4.com/wireguard/tai64n"
)

const (
	// firstResend is the pause before an initiation without a response is sent again; each further pause is twice as
	// long, until WireGuard makes a new initiation (wg.RekeyTimeout).
	firstResend = 200 * time.Millisecond
	// maxDeferral limits how long a peer's initiations are refused while ours is in flight. It is longer than packets
	// take between busy machines, but short, because our initiation may never arrive.
	maxDeferral = 2 * time.Second
	// overtaken is how long after a completed handshake an older initiation of the peer may still arrive.
	overtaken = time.Second
)

// exchange is the state of the handshakes with a peer. Beyond WireGuard's protocol, it keeps the initiations of two
// nodes from crossing.
//
// Two nodes learn of each other at the same moment, and renew their sessions at the same moment. When their initiations
// cross, each side responds to the other, and both responses come too late. So the initiation of the node with the
// smaller key wins: that node refuses the peer's initiation, and resends its own at once, because the peer may only
// just have learned of this node.
//
// An initiation is resent until its response arrives, and a response is resent when a copy of its initiation arrives.
// So a lost message does not cost WireGuard's timeout of five seconds.
type exchange struct {
	// On the clock of Device.age: no initiation is made before quietUntil, and a session was last requested at
	// wantedAt.
	quietUntil, wantedAt atomic.Int64

	sync.Mutex // held while a handshake message is created or processed, until its session has begun

	attempt  *attempt      // our unanswered initiation, or nil
	pause    time.Duration // before it is sent again
	response []byte        // our last response, without its MACs

	// The timestamp in the last initiation that was accepted, and when it was accepted.
	latest     tai64n.Timestamp
	acceptedAt time.Time

	repeatedAt time.Time        // when our response was last sent again
	deferred   tai64n.Timestamp // of the last initiation that was refused in favour of ours

	deferredSince time.Time // since when the peer's initiations are refused in favour of ours
	completedAt   time.Time // when the response to ours came
	// expectedUntil is until when we wait for the peer's initiation instead of sending our own.
	expectedUntil time.Time
	standby       bool
}

func (x *exchange) setStandby(standby bool) {
	x.Lock()
	defer x.Unlock()
	x.standby = standby
}

// start sends a new initiation, later if the peer's is expected. The caller holds the exchange's lock.
func (p *Peer) start(a *attempt) error {
	x := &p.exchange
	x.attempt, x.pause, x.deferredSince = a, firstResend, time.Time{}
	if wait := x.expectedUntil.Sub(a.made); wait > 0 {
		p.timers.resend.set(wait)
		return nil
	}
	p.timers.resend.set(firstResend)
	return p.sendHandshake(a.message)
}

// pending reports whether an initiation of ours can still be answered. The caller holds the lock.
func (x *exchange) pending(now time.Time) bool {
	return x.attempt != nil && now.Sub(x.attempt.made) < wg.RekeyTimeout
}

// resend sends an initiation that has no response again.
func (p *Peer) resend() {
	x := &p.exchange
	x.Lock()
	defer x.Unlock()
	if !x.pending(time.Now()) {
		return
	}
	x.pause *= 2
	p.timers.resend.set(x.pause)
	p.route.Unanswered()
	_ = p.sendHandshake(x.attempt.message)
}

// ResendInitiations sends all initiations without a response again, and returns how many there are.
func (d *Device) ResendInitiations() (n int) {
	for _, p := range d.allPeers() {
		p.exchange.Lock()
		if p.exchange.pending(time.Now()) && p.active() {
			_ = p.sendHandshake(p.exchange.attempt.message)
			n++
		}
		p.exchange.Unlock()
	}
	return n
}

// accept decides whether an authentic initiation becomes a session. The caller holds the identity and the exchange's
// lock.
func (p *Peer) accept(timestamp tai64n.Timestamp, from conn.Endpoint, now time.Time) bool {
	d, x := p.device, &p.exchange
	switch {
	case timestamp == x.latest && x.response != nil && p.sessions.next.Load() != nil:
		if now.Sub(x.repeatedAt) > wg.HandshakeInitationRate { // the peer does not have it yet, or this is a replay
			x.repeatedAt = now
			_ = p.sendHandshake(x.response)
		}
		return false
	case !timestamp.After(x.latest):
		d.log.Verbosef("%v: drop a replayed initiation of %v", p, timestamp)
		return false
	case now.Sub(x.acceptedAt) <= wg.HandshakeInitationRate:
		d.log.Verbosef("%v: drop an initiation that follows the last too soon", p)
		return false
	case x.standby:
		p.reportStandby(now)
		return false
	case now.Sub(x.completedAt) < overtaken:
		return false
	case x.pending(now) && now.After(x.expectedUntil) && p.oursCounts():
		if x.deferredSince.IsZero() {
			x.deferredSince = now
		}
		if timestamp.After(x.deferred) { // only for a new initiation, because anybody can replay a copy
			x.deferred = timestamp
			p.route.Heard(from, 0) // our initiation then goes to the address that the peer sends from
		}
		if now.Sub(x.deferredSince) < maxDeferral && p.sendHandshake(x.attempt.message) == nil {
			return false
		}
	}
	x.latest, x.acceptedAt, x.expectedUntil = timestamp, now, time.Time{}
	p.dropAttempt()
	return true
}

// reportStandby handles a valid initiation of a standby peer. The caller holds the exchange's lock.
func (p *Peer) reportStandby(now time.Time) {
	p.exchange.expectedUntil = now.Add(overtaken)
	if p.device.OnStandby != nil {
		p.device.OnStandby(p.key)
	}
}

// oursCounts reports whether our initiation wins if it crosses the peer's. The side with the smaller key wins.
func (p *Peer) oursCounts() bool { return bytes.Compare(p.device.identity.public[:], p.key[:]) < 0 }
