package mesh

import (
	"context"
	"math/rand/v2"
	"slices"
	"time"
)

const (
	// patience is how long the active path may leave pings unanswered, beyond two round trips, while another path
	// answers. It is short enough for the second retransmission of a TCP connection to take the new path. longPatience
	// applies while the peer is still heard on the active path, or the path's relay still delivers anything, because
	// the pings may then have been lost in a full queue.
	patience, longPatience = 250 * time.Millisecond, 1500 * time.Millisecond
	// Within a rank, a path replaces the active path if its round trip is below nearer percent of the active path's,
	// and at least minGain shorter. The active path must have answered minAnswers pings first.
	nearer, minGain, minAnswers = 70, time.Millisecond, 3
	// A direct path is left if it loses more than one datagram in maxLoss, in badSamples samples in a row. A sample has
	// at least minSample datagrams. Above maxRate a second, the losses may be this machine's or the peer's own.
	maxLoss, badSamples = 20, 3
	minSample, maxRate  = 50, 5000
	// A path that was left is avoided for endPenalty if it stopped working, and for lossPenalty if it lost too much.
	// The penalty doubles with each further failure, up to lastPenalty, and is reset once the path has worked for
	// provenAfter.
	endPenalty, lossPenalty, lastPenalty = time.Second, 10 * time.Second, 10 * time.Minute
	provenAfter                          = 5 * time.Minute
	// keepalive is how often a peer gets a datagram to keep the mapping of a NAT or a firewall alive.
	keepalive = 25 * time.Second
)

// sample holds the counters from which the loss on the active path is computed. paths.mu guards it.
type sample struct {
	began             time.Time // zero: at the next answer
	departed, arrived uint64    // at the beginning
	bad               int       // samples in a row
}

// answered handles the answer to a ping, which proves that its path works in both directions. It switches to that path
// if the active path has ended or is worse. The caller holds mu, here and in the functions below.
func (p *paths) answered(m pong, now time.Time) {
	rtt := time.Duration(p.net.clock(now) - m.sentAt)
	if rtt < 0 || rtt > maxRTT {
		return
	}
	p.nat = m.nat
	if m.path == measuring {
		p.measured(m, rtt)
		return
	}
	i := slices.IndexFunc(p.known, func(pa *path) bool { return pa.id == m.path })
	if i < 0 {
		return
	}
	pa, active := p.known[i], p.active.Load()
	pa.record(rtt, now)
	if routable(m.seen) && !pa.relayed() {
		pa.translated = p.net.own.seen(m.seen, addrOf(pa.to))
	}
	switch {
	case pa == active:
		p.doubt = time.Time{}
		p.keepAlive(!pa.relayed() && (pa.translated || pa.penalty > 0))
		p.judge(pa, m, now)
	case p.ended(active, now.Add(-rtt), now):
		active.penalize(endPenalty, now)
		p.move(pa, now)
	case !pa.better(active, now):
	case !pa.relayed() && !m.large:
		p.askLarge(pa, now)
	case active.rank(now) == rankAvoided:
		p.move(pa, now)
	default:
		p.use(pa, now)
	}
}

// ended reports whether the active path has stopped working, given that another path has answered a ping sent at asked.
// The first such answer proves nothing: the peer or this node may only have been busy, with the active path's answer
// next in line.
func (p *paths) ended(active *path, asked, now time.Time) bool {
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

// hearing reports whether the peer was heard on the active path a moment ago.
func (p *paths) hearing(now time.Time) bool { return p.heard.Load() || now.Sub(p.heardAt) < patience }

// move switches from a path that is avoided to another path, and tells the peer to do the same.
func (p *paths) move(to *path, now time.Time) {
	left := p.active.Load()
	p.use(to, now)
	p.control(moved{avoid: left.avoidUntil.Sub(now)}.encode(), to.to)
}

// follow switches to the path that the peer has moved to, unless this node has only just switched itself.
func (p *paths) follow(to *path, m moved, now time.Time) {
	if left := p.active.Load(); left != to && now.Sub(left.usedSince) > patience {
		left.penalty = max(left.penalty, m.avoid)
		left.avoidUntil = now.Add(m.avoid)
		p.use(to, now)
	}
}

// use makes a path the active one.
func (p *paths) use(pa *path, now time.Time) {
	old := p.active.Swap(pa)
	if old != nil && old != pa {
		p.net.changes.Add(1)
		p.net.log.Debug("another path to a peer", "peer", p.node, "addr", pa.to.DstToString(), "dur", pa.rtt)
	}
	pa.usedSince, p.heardAt = now, now
	p.sample = sample{}
	p.doubt, p.checked = time.Time{}, time.Time{}
	if old == nil || old.relayed() != pa.relayed() {
		p.next, p.pause = time.Time{}, 0
	}
	p.net.raise(&p.restless)
}

// keepAlive turns keepalives on or off. A direct path needs them if this node is behind a NAT, or if the path has ended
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

// judge measures the loss on the active path pa, if it is direct. After badSamples bad samples in a row, it penalizes
// the path and starts a search for another.
func (p *paths) judge(pa *path, m pong, now time.Time) {
	if pa.rank(now) != rankDirect {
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
	pa.penalize(lossPenalty, now)
	p.sample = sample{}
	p.next, p.pause = now, 0
	p.net.raise(&p.restless)
	p.net.log.Info("the direct path to a node loses too much: it is avoided for some time",
		"peer", p.node, "addr", pa.to.DstToString(), "sent", departed, "arrived", arrived, "dur", pa.penalty)
}

const (
	// measuring is the reserved path ID that marks the pings of a measurement.
	measuring = 0
	// A measurement has measurePings small pings, one every measurePause. Then it waits measureWait for answers.
	measurePings = 50
	measurePause = 10 * time.Millisecond
	measureWait  = time.Second
)

// measureSizes are the sizes of packets that a measurement tries below the full one.
var measureSizes = []int{1392, 1360, 1312, 1280, 1200, 1024, 512}

// Measurement is the quality of the path to a peer.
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

// Measure pings a peer on the active path, for at most one and a half seconds. The result is zero if there is no
// session, or the peer has not answered a ping yet.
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
		message := ping{path: measuring, sentAt: p.net.clock(time.Now()), sent: uint64(id)<<32 | uint64(size)}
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
