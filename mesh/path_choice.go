package mesh

import (
	"context"
	"math/rand/v2"
	"slices"
	"time"
)

const (
	// patience is how long the active way may leave pings unanswered, beyond two round trips, while another way
	// answers. It is short enough for the second retransmission of a TCP connection to take the new way. longPatience
	// applies while the peer is still heard on the active way, or the way's relay still delivers anything, because the
	// pings may then have been lost in a full queue.
	patience, longPatience = 250 * time.Millisecond, 1500 * time.Millisecond
	// Within a rank, a way replaces the active way if its round trip is below nearer percent of the active way's, and
	// at least minGain shorter. The active way must have answered minAnswers pings first.
	nearer, minGain, minAnswers = 70, time.Millisecond, 3
	// A direct way is left if it loses more than one datagram in maxLoss, in badSamples samples in a row. A sample has
	// at least minSample datagrams. Above maxRate a second, the losses may be this machine's or the peer's own.
	maxLoss, badSamples = 20, 3
	minSample, maxRate  = 50, 5000
	// A way that was left is avoided for endPenalty if it stopped working, and for lossPenalty if it lost too much. The
	// penalty doubles with each further failure, up to lastPenalty, and is reset once the way has worked for
	// provenAfter.
	endPenalty, lossPenalty, lastPenalty = time.Second, 10 * time.Second, 10 * time.Minute
	provenAfter                          = 5 * time.Minute
	// keepalive is how often a peer gets a datagram to keep the mapping of a NAT or a firewall alive.
	keepalive = 25 * time.Second
)

// sample holds the counters from which the loss on the active way is computed. paths.mu guards it.
type sample struct {
	began             time.Time // zero: at the next answer
	departed, arrived uint64    // at the beginning
	bad               int       // samples in a row
}

// answered handles the answer to a ping, which proves that its way works in both directions. It switches to that way if
// the active way has ended or is worse. The caller holds mu, here and in the functions below.
func (p *paths) answered(m pong, now time.Time) {
	rtt := time.Duration(p.net.clock(now) - m.sentAt)
	if rtt < 0 || rtt > maxRTT {
		return
	}
	p.nat = m.nat
	if m.way == measuring {
		p.measured(m, rtt)
		return
	}
	i := slices.IndexFunc(p.ways, func(w *way) bool { return w.id == m.way })
	if i < 0 {
		return
	}
	w, active := p.ways[i], p.active.Load()
	w.record(rtt, now)
	if routable(m.seen) && !w.relayed() {
		w.translated = p.net.own.seen(m.seen, addrOf(w.to))
	}
	switch {
	case w == active:
		p.doubt = time.Time{}
		p.keepAlive(!w.relayed() && (w.translated || w.penalty > 0))
		p.judge(w, m, now)
	case p.ended(active, now.Add(-rtt), now):
		active.penalize(endPenalty, now)
		p.move(w, now)
	case !w.better(active, now):
	case !w.relayed() && !m.large:
		p.askLarge(w, now)
	case active.rank(now) == rankAvoided:
		p.move(w, now)
	default:
		p.use(w, now)
	}
}

// ended reports whether the active way has stopped working, given that another way has answered a ping sent at asked.
// The first such answer proves nothing: the peer or this node may only have been busy, with the active way's answer
// next in line.
func (p *paths) ended(active *way, asked, now time.Time) bool {
	r, isRelay := active.to.(relayed)
	if isRelay && !r.link.Reaches(r.node) {
		return true
	}
	if p.doubt.IsZero() {
		return false
	}
	if p.otherAt.IsZero() {
		p.otherAt = now
	}
	limit := patience
	if p.hearing(now) || (isRelay && r.link.Silence() < patience) {
		limit = longPatience
	}
	return asked.Sub(p.doubt) >= limit+2*active.delay && asked.Sub(p.otherAt) >= pathInterval/2
}

// hearing reports whether the peer was heard on the active way a moment ago.
func (p *paths) hearing(now time.Time) bool { return p.heard.Load() || now.Sub(p.heardAt) < patience }

// move switches from a way that is avoided to another way, and tells the peer to do the same.
func (p *paths) move(to *way, now time.Time) {
	left := p.active.Load()
	p.use(to, now)
	p.control(moved{avoid: left.avoidUntil.Sub(now)}.encode(), to.to)
}

// follow switches to the way that the peer has moved to, unless this node has only just switched itself.
func (p *paths) follow(to *way, m moved, now time.Time) {
	if left := p.active.Load(); left != to && now.Sub(left.usedSince) > patience {
		left.penalty = max(left.penalty, m.avoid)
		left.avoidUntil = now.Add(m.avoid)
		p.use(to, now)
	}
}

// use makes a way the active one.
func (p *paths) use(w *way, now time.Time) {
	old := p.active.Swap(w)
	if old != nil && old != w {
		p.net.changes.Add(1)
		p.net.log.Debug("another way to a peer", "peer", p.node, "addr", w.to.DstToString(), "dur", w.rtt)
	}
	w.usedSince, p.heardAt = now, now
	p.sample = sample{}
	p.doubt, p.checked = time.Time{}, time.Time{}
	if old == nil || old.relayed() != w.relayed() {
		p.next, p.pause = time.Time{}, 0
	}
	p.net.raise(&p.restless)
}

// keepAlive turns keepalives on or off. A direct way needs them if this node is behind a NAT, or if the way has ended
// before: a firewall may forget it. They also make WireGuard keep trying to reach a peer without a session.
func (p *paths) keepAlive(on bool) {
	p.stable.Store(!on)
	if peer := p.peer.Load(); peer != nil {
		peer.SetKeepalive(p.keepalive())
	}
}

// keepalive returns how often the peer gets a keepalive; 0: never. It needs no lock.
func (p *paths) keepalive() time.Duration {
	if p.stable.Load() || !p.addressed.Load() {
		return 0
	}
	return keepalive
}

// judge measures the loss on the active way w, if it is direct. After badSamples bad samples in a row, it penalizes the
// way and starts a search for another.
func (p *paths) judge(w *way, m pong, now time.Time) {
	if w.rank(now) != rankDirect {
		return
	}
	last := p.sample
	next := sample{began: now, departed: m.sent, arrived: m.received}
	if last.began.IsZero() {
		p.sample = next
		return
	}
	departed, arrived := m.sent-last.departed, m.received-last.arrived
	took := now.Sub(last.began)
	if departed < minSample || took < checkInterval/2 {
		return
	}
	p.sample = next
	fewLost := arrived >= departed-departed/maxLoss
	mayBeOverload := float64(arrived) > maxRate*took.Seconds()
	if fewLost || mayBeOverload {
		return
	}
	p.sample.bad = last.bad + 1
	if p.sample.bad < badSamples {
		return
	}
	w.penalize(lossPenalty, now)
	p.sample = sample{}
	p.next, p.pause = now, 0
	p.net.raise(&p.restless)
	p.net.log.Info("the direct way to a node loses too much: it is avoided for some time",
		"peer", p.node, "addr", w.to.DstToString(), "sent", departed, "arrived", arrived, "dur", w.penalty)
}

const (
	// measuring is the reserved way ID that marks the pings of a measurement.
	measuring = 0
	// A measurement has measurePings small pings, one every measurePause. Then it waits measureWait for answers.
	measurePings = 50
	measurePause = 10 * time.Millisecond
	measureWait  = time.Second
)

// measureSizes are the sizes of packets that a measurement tries below the full one.
var measureSizes = []int{1392, 1360, 1312, 1280, 1200, 1024, 512}

// Measurement is the quality of the way to a peer.
type Measurement struct {
	// Sent and Answered count small pings.
	Sent, Answered int
	// RTT is the median of their round trips.
	RTT time.Duration
	// MTU is the largest packet size that has arrived. Only a few sizes up to the Device's MTU are tried.
	MTU int
}

// measurement collects answers. paths.mu guards it.
type measurement struct {
	trips []time.Duration
	mtu   int
}

// Measure pings a peer on the active way, for at most one and a half seconds. The result is zero if there is no
// session, or the peer runs a version that answers no pings.
func (m *Mesh) Measure(ctx context.Context, key PublicKey) Measurement {
	m.mu.Lock()
	p := m.paths[key]
	m.mu.Unlock()
	if p == nil {
		return Measurement{}
	}
	id, got := rand.Uint32(), &measurement{}
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.answersPings {
		return Measurement{}
	}
	if p.measurements == nil {
		p.measurements = map[uint32]*measurement{}
	}
	p.measurements[id] = got
	defer delete(p.measurements, id)
	send := func(size int) bool { // the sent field carries the ID and the size, and is echoed
		message := ping{way: measuring, sentAt: p.net.clock(time.Now()), sent: uint64(id)<<32 | uint64(size)}
		return p.control(message.encode(size), p.active.Load().to)
	}
	full := p.net.size(addrOf(p.active.Load().to))
	sizes, sent := append([]int{full}, measureSizes...), 0
	const pauses = measurePings + int(measureWait/measurePause)
	for n := 0; n < pauses && len(got.trips) < measurePings && ctx.Err() == nil; n++ {
		if n < measurePings && send(0) {
			sent++
			if size := sizes[n%len(sizes)]; size > got.mtu && size <= full {
				send(size)
			}
		}
		p.mu.Unlock()
		time.Sleep(measurePause)
		p.mu.Lock()
	}
	out := Measurement{Sent: sent, Answered: min(len(got.trips), sent), MTU: min(got.mtu, full)}
	slices.Sort(got.trips)
	if len(got.trips) > 0 {
		out.RTT = got.trips[len(got.trips)/2]
	}
	return out
}

// measured records the answer to a measurement's ping. The caller holds mu.
func (p *paths) measured(m pong, rtt time.Duration) {
	got := p.measurements[uint32(m.sent>>32)]
	size := int(uint16(m.sent))
	switch {
	case got == nil:
	case size > 0:
		got.mtu = max(got.mtu, size)
	case len(got.trips) < measurePings:
		got.trips = append(got.trips, rtt)
	}
}
