package mesh

import (
	"net/netip"
	"sync/atomic"
	"time"

	"golang.zx2c4.com/wireguard/conn"
)

const (
	// A node that uses a relay looks for a better path after firstSearch, and then after twice as long each time, up to
	// lastSearch. On a direct path it looks for a nearer one every directSearch. It does neither on an idle path.
	firstSearch, lastSearch = time.Second, 30 * time.Second
	directSearch            = 5 * time.Minute
	// searchRounds is how many times both sides ping each other's addresses in a search, with pauses that double.
	// Several rounds are needed because a NAT lets a datagram in only after one has left for its sender.
	searchRounds = 4
	// meetInterval is the shortest time between two searches that a peer can trigger on this node.
	meetInterval = 800 * time.Millisecond
	// checkInterval is how often the active path is checked while datagrams go both ways, and idleCheck how often at
	// most when there are only handshakes and keepalives.
	checkInterval, idleCheck = time.Second, time.Minute
	// lostAfter is how long no path may answer until the peer counts as silent. Then it is asked less often.
	lostAfter = 2 * time.Second
	// flood is the number of datagrams per tick above which the peer's pings may be dropped by this machine's own
	// socket.
	flood = 100
)

// search is the state of the pings to one peer: those that check the active path, and those that look for a better
// path. paths.mu guards it.
type search struct {
	answersPings bool // the peer has answered since it was new, or came back
	// restless: the next tick has something to do, even without datagrams.
	restless   atomic.Bool
	sentBefore bool   // in the tick before the last
	heardCount uint64 // at the last tick

	checked    time.Time     // the last ping on the active path
	checkPause time.Duration // between pings to a peer that has never answered
	doubt      time.Time     // the first unanswered ping on the active path; zero: none
	otherAt    time.Time     // the first answer on another path since then

	next      time.Time // when the next search begins
	pause     time.Duration
	told, met time.Time // when this node last sent its addresses, and last received the peer's
	rounds    int       // remaining in the current search
	nextRound time.Time
}

// tick checks the active path and looks for a better one. It runs every pathInterval while any peer is busy, and costs
// nothing for an idle peer.
func (p *paths) tick() {
	sent, heard := p.sent.Swap(false), p.heard.Swap(false)
	if !sent && !heard && !p.restless.Load() {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	now, pa := time.Now(), p.active.Load()
	if pa == nil {
		return
	}
	if heard {
		p.heardAt, p.aliveAt = now, now
	}
	if p.answersPings {
		p.watch(pa, sent, heard, now)
		p.improve(pa, sent, now)
	} else if now.Sub(p.checked) >= p.checkPause && p.ask(pa, now) {
		p.checked = now
		p.checkPause = min(max(2*p.checkPause, pathInterval), idleCheck)
	}
	p.sentBefore = sent
	p.restless.Store(false)
	if sent || p.rounds > 0 || !p.doubt.IsZero() {
		p.net.raise(&p.restless)
	}
}

// watch checks that the active path works. While that is in doubt, it asks the other paths, too. The caller holds mu,
// as for the functions below.
func (p *paths) watch(pa *path, sent, heard bool, now time.Time) {
	arrived := p.arrived.Load() - p.heardCount
	p.heardCount += arrived
	if !p.doubt.IsZero() {
		p.watchInDoubt(pa, heard, now)
		return
	}
	sinceCheck := now.Sub(p.checked)
	unanswered := (sent || p.sentBefore) && !heard
	checkDue := sinceCheck >= idleCheck || (sent && sinceCheck >= checkInterval)
	switch {
	case unanswered || checkDue:
		p.check(now)
	case arrived >= flood && !sent:
		p.ask(pa, now) // so that the sender hears of this node
	}
}

// watchInDoubt is watch for an active path whose pings have no answer.
func (p *paths) watchInDoubt(pa *path, heard bool, now time.Time) {
	age := now.Sub(p.doubt)
	lost := age > lostAfter
	if lost && heard && p.otherAt.IsZero() { // the peer is back: begin as with a new one
		p.answersPings = false
		p.doubt, p.checkPause = time.Time{}, 0
		return
	}
	if age < 2*pa.delay { // the answer may still come
		return
	}
	checkedRecently := now.Sub(p.checked) < checkInterval
	otherAnswered := p.otherAt.After(p.checked)
	if lost && checkedRecently && !otherAnswered {
		return
	}
	p.check(now)
	p.askOthers(now)
}

// improve looks for a better path than the active one.
func (p *paths) improve(pa *path, sent bool, now time.Time) {
	best := pa.rank(now) == rankDirect
	if !now.Before(p.next) && (sent || !best) {
		p.pause = min(max(2*p.pause, firstSearch), lastSearch)
		if best {
			p.pause = directSearch
		}
		p.next = now.Add(p.pause)
		p.tell(now)
		p.rounds, p.nextRound = searchRounds, now
	}
	if p.rounds > 0 && !now.Before(p.nextRound) {
		p.round(now)
	}
}

// round pings the active path and all paths that may be better, and schedules the next round of the search.
func (p *paths) round(now time.Time) {
	p.nextRound = now.Add(pathInterval<<(searchRounds-p.rounds) - pathInterval/2)
	p.rounds--
	p.check(now)
	p.askBetter(now)
}

// check sends a ping on the active path, which is in doubt until it answers.
func (p *paths) check(now time.Time) {
	p.checked = now
	if p.ask(p.active.Load(), now) && p.doubt.IsZero() {
		p.doubt, p.otherAt = now, time.Time{}
	}
	p.net.raise(&p.restless)
}

// ask sends a ping on a path. It returns false if there is no session.
func (p *paths) ask(pa *path, now time.Time) bool {
	pa.askedAt = now
	return p.control(ping{path: pa.id, sentAt: p.net.clock(now), sent: p.departed.Load()}.encode(0), pa.to)
}

// askLarge sends a ping of full size on a direct path.
func (p *paths) askLarge(pa *path, now time.Time) {
	m := ping{path: pa.id, sentAt: p.net.clock(now), sent: p.departed.Load(), large: true}
	p.control(m.encode(p.net.size(addrOf(pa.to))), pa.to)
}

// askOthers sends a ping on all paths but the active one.
func (p *paths) askOthers(now time.Time) {
	for _, pa := range p.others() {
		p.ask(pa, now)
	}
}

// askBetter sends a ping on every path that may be better than the active one.
func (p *paths) askBetter(now time.Time) {
	limit := p.active.Load().rank(now)
	for _, pa := range p.others() {
		if pa.rank(now) <= limit {
			p.ask(pa, now)
		}
	}
}

// control sends a message to the peer's paths. It returns false if there is no session. A message that cannot be sent
// is like one that is lost.
func (p *paths) control(message []byte, to conn.Endpoint) bool {
	peer := p.peer.Load()
	return peer != nil && peer.SendControl(message, func(datagram []byte) error {
		_ = p.net.bind.Send([][]byte{datagram}, to)
		return nil
	}) == nil
}

// tell sends this node's addresses to the peer.
func (p *paths) tell(now time.Time) {
	p.net.raise(&p.net.searched)
	if own := p.net.own.list(); len(own) > 0 {
		p.told = now
		p.control(own.encode(), p.active.Load().to)
	}
}

// askDirect asks a peer that is reached directly at which address it sees this node. It returns false if there is no
// direct path.
func (p *paths) askDirect() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	pa, now := p.active.Load(), time.Now()
	if pa == nil || pa.relayed() {
		return false
	}
	if !p.answersPings || p.silent(now) {
		return false
	}
	return p.ask(pa, now)
}

// silent reports whether the peer answers on no path.
func (p *paths) silent(now time.Time) bool {
	return !p.doubt.IsZero() && now.Sub(p.doubt) > lostAfter && now.Sub(p.aliveAt) > lostAfter
}

// Control implements device.Route.
func (p *paths) Control(message []byte, from conn.Endpoint) {
	p.mu.Lock()
	defer p.mu.Unlock()
	now, active := time.Now(), p.active.Load()
	if len(message) < 2 || active == nil {
		return
	}
	if !p.answersPings {
		p.answersPings, p.checked = true, time.Time{}
		p.net.raise(&p.restless)
	}
	pa := p.pathOf(from)
	p.aliveAt = now
	if pa == active {
		p.heardAt = now
	}
	switch message[1] {
	case kindPing:
		if m, ok := decodePing(message); ok {
			answer := pong{ping: m, received: p.arrived.Load(), seen: addrOf(from), nat: p.net.own.nat()}
			p.control(answer.encode(), from)
			p.consider(pa, now)
		}
	case kindPong:
		if m, ok := decodePong(message); ok {
			p.answered(m, now)
		}
	case kindCandidates:
		p.meet(decodeCandidates(message), now)
	case kindMoved:
		if m, ok := decodeMoved(message); ok {
			p.follow(pa, m, now)
		}
	}
}

// consider pings a path on which the peer was heard, if it ranks above the active path.
func (p *paths) consider(pa *path, now time.Time) {
	if pa.rank(now) < p.active.Load().rank(now) && now.Sub(pa.askedAt) > checkInterval {
		p.ask(pa, now)
	}
}

// meet adds the addresses that a peer has sent as paths, and starts a search, so that both sides ping at the same time.
func (p *paths) meet(addrs candidates, now time.Time) {
	if now.Sub(p.met) < meetInterval {
		return
	}
	p.met = now
	for _, a := range addrs {
		if routable(a) && (!a.Addr().IsLoopback() || p.configured.Addr().IsLoopback()) {
			_, _ = p.direct(a)
		}
	}
	if now.Sub(p.told) > meetInterval+2*p.active.Load().rtt { // otherwise these are the answer to ours
		p.tell(now)
	}
	p.rounds = searchRounds
	p.round(now)
}

// routable reports whether an address may be a node's.
func routable(a netip.AddrPort) bool {
	if !a.IsValid() || a.Port() == 0 {
		return false
	}
	return a.Addr().IsGlobalUnicast() || a.Addr().IsLoopback()
}
