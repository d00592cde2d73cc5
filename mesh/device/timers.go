package device

import (
	"math/rand/v2"
	"sync/atomic"
	"time"

	wg "golang.zx2c4.com/wireguard/device"
)

const (
	// silenceLimit is how long data may go unanswered: a peer without data sends a keepalive, which may take a while.
	silenceLimit = wg.KeepaliveTimeout + wg.RekeyTimeout
	// lastCallAge is the age at which an initiator that only receives renews a session, before the responder must.
	lastCallAge = wg.RejectAfterTime - silenceLimit
	// eraseAfter is how long keys stay in memory without a new session.
	eraseAfter = 3 * wg.RejectAfterTime
)

// timers holds a peer's timers from section 6 of the paper, and resend, which is specific to this device.
type timers struct {
	retry      *timer // our initiation has no response: make a new one
	resend     *timer // the same, earlier: send a copy (exchange.go)
	keepalive  *timer // data has arrived, and nothing was sent since
	silence    *timer // data was sent, and nothing has arrived since
	persistent *timer // nothing has passed in either direction for interval
	erase      *timer

	interval atomic.Int64 // of persistent; 0: never
}

func (p *Peer) initTimers() {
	timer := func(expired func()) *timer {
		return newTimer(func() {
			if p.active() { // a packet that was under way may set a timer of a removed peer
				expired()
			}
		})
	}
	t := &p.timers
	t.retry, t.resend = timer(p.retry), timer(p.resend)
	t.keepalive, t.persistent = timer(p.sendKeepalive), timer(p.persist)
	t.silence, t.erase = timer(p.renew), timer(p.erase)
}

func (t *timers) stop() {
	for _, each := range []*timer{t.retry, t.resend, t.keepalive, t.silence, t.persistent, t.erase} {
		each.stop()
	}
}

// jitter keeps two peers from starting their handshakes at the same moments.
func jitter() time.Duration { return rand.N(wg.RekeyTimeoutJitterMaxMs * time.Millisecond) }

// The arguments of SendHandshakeInitiation.
const firstAttempt, repeatedAttempt = false, true

// noData is the argument of sent and received for a message of a handshake.
const noData = false

// sent records an authentic message to the peer. Data is what is neither a keepalive nor part of a handshake.
func (t *timers) sent(data bool) {
	t.keepalive.clear()
	if data && !t.silence.pending() {
		t.silence.set(silenceLimit + jitter())
	}
	t.postpone()
}

// received records an authentic message from the peer.
func (t *timers) received(data bool) {
	t.silence.clear()
	if data && !t.keepalive.pending() {
		t.keepalive.set(wg.KeepaliveTimeout)
	}
	t.postpone()
}

// postpone restarts the interval of the persistent keepalive.
func (t *timers) postpone() {
	if interval := t.interval.Load(); interval > 0 {
		t.persistent.set(time.Duration(interval))
	}
}

// persist sends the persistent keepalive, if the peer has one.
func (p *Peer) persist() {
	if p.timers.interval.Load() > 0 {
		p.timers.postpone()
		p.sendKeepalive()
	}
}

// renew asks for a new session.
func (p *Peer) renew() {
	if err := p.SendHandshakeInitiation(firstAttempt); err != nil {
		p.device.log.Verbosef("%v: start a handshake: %v", p, err)
	}
}

// renewAfterSending renews a session that is worn out (6.2). Age counts only for the initiator, so that the two sides
// do not both start.
func (p *Peer) renewAfterSending() {
	s := p.sessions.current.Load()
	if s == nil {
		return
	}
	tooOld := s.initiator && time.Since(s.created) > wg.RekeyAfterTime
	if tooOld || s.counter.Load() > wg.RekeyAfterMessages {
		p.renew()
	}
}

// renewAfterReceiving renews a session that is about to end, once (6.2).
func (p *Peer) renewAfterReceiving() {
	s := p.sessions.current.Load()
	if s == nil || !s.initiator || time.Since(s.created) <= lastCallAge {
		return
	}
	if alreadyRenewed := s.lastCall.Swap(true); !alreadyRenewed {
		p.renew()
	}
}

// retry makes a new initiation, or gives up when nothing has asked for a session for too long (6.4).
func (p *Peer) retry() {
	x, age := &p.exchange, p.device.age()
	switch wait := time.Duration(x.quietUntil.Load() - age); {
	case time.Duration(age-x.wantedAt.Load()) > wg.RekeyAttemptTime:
		p.device.log.Verbosef("%v: no handshake within %s", p, wg.RekeyAttemptTime)
		p.timers.keepalive.clear()
		p.FlushStagedPackets()
		x.Lock()
		defer x.Unlock()
		if !x.pending(time.Now()) { // else a packet has just started another
			p.dropAttempt()
		}
	case wait > 0: // the peer's initiation was answered meanwhile, but its session is not confirmed
		p.timers.retry.set(wait + jitter())
	default:
		p.route.Unanswered()
		_ = p.SendHandshakeInitiation(repeatedAttempt) // it sets this timer again
	}
}

// erase forgets sessions that have long ended (6.3).
func (p *Peer) erase() {
	p.exchange.Lock()
	defer p.exchange.Unlock()
	if !p.timers.erase.pending() { // else a session has just begun
		p.dropSessions()
	}
	if !p.timers.retry.pending() { // the peer has started a session, so our initiation is obsolete
		p.dropAttempt()
	}
}
