package mesh

import (
	"encoding/binary"
	"errors"
	"log/slog"
	"net"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"golang.zx2c4.com/wireguard/conn"
	wg "golang.zx2c4.com/wireguard/device"

	"github.com/meshswarm/meshswarm/internal/lib/wakeup"
	"github.com/meshswarm/meshswarm/mesh/device"
	"github.com/meshswarm/meshswarm/mesh/relay"
)

const (
	// pathInterval is how often the ways to peers are checked while they are in use.
	pathInterval = 100 * time.Millisecond
	// maxRTT is the longest round trip that is believed.
	maxRTT = 10 * time.Second
	// distanceAnswers is how many answered pings give a good estimate of a way's round trip.
	distanceAnswers = 8
)

// pathNet is what the paths of all peers share.
type pathNet struct {
	bind   conn.Bind
	relays *relay.Client // nil: none
	log    *slog.Logger
	own    *ownAddrs
	began  time.Time
	sent   *atomic.Uint64 // datagrams
	// relayed counts the sent datagrams that went to a relay, and changes counts how often a peer's way has changed.
	relayed, changes atomic.Uint64
	// searched is set when a search has needed this node's addresses, so that Mesh.tickPaths refreshes them.
	searched atomic.Bool
	// stirred receives a value when the next tick has something to do (capacity 1).
	stirred chan struct{}
	// size returns how large a packet to an address may be.
	size func(netip.AddrPort) int
}

// clock returns the time for a ping. It does not jump when the machine's clock is set.
func (n *pathNet) clock(now time.Time) int64 { return int64(now.Sub(n.began)) }

// raise sets a flag that the next tick reads, and makes sure that there is such a tick.
func (n *pathNet) raise(flag *atomic.Bool) {
	if !flag.Load() {
		flag.Store(true)
		wakeup.Send(n.stirred)
	}
}

// links returns the connections to relays.
func (n *pathNet) links() []*relay.Link {
	if n.relays == nil {
		return nil
	}
	return n.relays.Links()
}

// paths are the ways to one peer: UDP addresses and relays. They carry its datagrams on the best one.
//
// The handshake finds the first way: an initiation to a peer that is new or does not respond goes everywhere at once,
// and the session begins on the way whose copy arrived first. From then on the two nodes ping each other
// (path_search.go), and leave a way only for another that answers (path_choice.go). If the peer's version answers no
// pings, datagrams go to where it was last heard, which is WireGuard's rule.
type paths struct {
	net  *pathNet
	node string // the peer's ID; empty: no relay reaches it
	peer atomic.Pointer[device.Peer]

	active atomic.Pointer[way]           // where datagrams go; nil: nowhere yet
	last   atomic.Pointer[conn.Endpoint] // where the last datagram came from
	// Whether datagrams were sent, and whether any arrived on the active way, since the last tick.
	sent, heard atomic.Bool
	// The total numbers of datagrams sent and received, without control messages such as pings.
	departed, arrived atomic.Uint64
	addressed         atomic.Bool // the peer has allowed IPs; otherwise it gets no packets
	stable            atomic.Bool // the active way needs no keepalives

	mu           sync.Mutex
	configured   netip.AddrPort // where the peer is configured to listen
	ways         []*way
	lastWay      uint16
	heardAt      time.Time // on the active way; zero: an initiation has to go everywhere
	aliveAt      time.Time // on any way
	response     uint32    // the index in the last response to an initiation
	nat          NAT       // the peer's
	sample       sample
	measurements map[uint32]*measurement
	search
}

var _ device.Route = (*paths)(nil)

var errNoWay = errors.New("no path to the peer is known")

// configure sets where the peer is configured to listen.
func (p *paths) configure(a netip.AddrPort) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.configured = a
	if !a.IsValid() {
		return nil
	}
	w, err := p.direct(a)
	switch {
	case err != nil:
		return err
	case p.active.Load() == nil, !p.answersPings:
		p.use(w, time.Now())
		p.heardAt = time.Time{}
	default: // the peer has moved, or was found at a better address before
		p.check(time.Now())
		p.ask(w, time.Now())
	}
	return nil
}

// Send implements device.Route.
func (p *paths) Send(datagrams [][]byte) error {
	count := uint64(len(datagrams))
	p.net.sent.Add(count)
	keepalive := false
	if count == 1 {
		switch first := datagrams[0]; first[0] {
		case wg.MessageInitiationType:
			return p.sendAll(datagrams, p.initiationWays())
		case wg.MessageResponseType:
			return p.sendAll(datagrams, p.responseWays(binary.LittleEndian.Uint32(first[4:])))
		default:
			keepalive = len(first) == wg.MessageKeepaliveSize
		}
	}
	w := p.active.Load()
	if w == nil {
		return errNoWay
	}
	if !keepalive {
		p.net.raise(&p.sent)
	}
	p.departed.Add(count)
	err := p.net.bind.Send(datagrams, w.to)
	if w.relayed() {
		p.net.relayed.Add(count)
		if errors.Is(err, net.ErrClosed) {
			return p.net.bind.Send(datagrams, p.replaceRelay(w).to)
		}
	}
	return err
}

// replaceRelay switches from a relay whose connection has ended to another relay, if any, and returns the active way.
func (p *paths) replaceRelay(closed *way) *way {
	p.mu.Lock()
	defer p.mu.Unlock()
	if others := p.relays(); p.active.Load() == closed && len(others) > 0 {
		p.use(others[0], time.Now())
	}
	return p.active.Load()
}

// sendAll sends datagrams to several endpoints. It returns an error only if all of them fail.
func (p *paths) sendAll(datagrams [][]byte, to []conn.Endpoint) error {
	err := errNoWay
	for _, ep := range to {
		if e := p.net.bind.Send(datagrams, ep); e == nil || errors.Is(err, errNoWay) {
			err = e
		}
	}
	return err
}

// initiationWays returns the endpoints for an initiation: the active way, and unless that is known to work, also the
// relays, the configured address and all ways that have ever answered.
func (p *paths) initiationWays() (to []conn.Endpoint) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if active := p.active.Load(); active != nil {
		to = append(to, active.to)
	}
	if p.heardAt.IsZero() {
		for _, w := range p.others() {
			if w.relayed() || w.answers > 0 || addrOf(w.to) == p.configured {
				to = append(to, w.to)
			}
		}
	}
	return to
}

// responseWays returns the endpoints for the handshake response with an index. It goes to where the last datagram came
// from. A repeated response also goes through the relays, because UDP may pass in one direction only.
func (p *paths) responseWays(index uint32) (to []conn.Endpoint) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if last := p.last.Load(); last != nil {
		to = append(to, *last)
	}
	if index == p.response {
		for _, w := range p.relays() {
			to = append(to, w.to)
		}
	}
	p.response = index
	return to
}

// Unanswered implements device.Route: the way may have ended, so the next initiation goes everywhere. The kernel
// chooses the address to send from, because the last one may not get through.
func (p *paths) Unanswered() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.heardAt = time.Time{}
	p.keepAlive(true)
	if w := p.active.Load(); w != nil {
		w.to.ClearSrc()
	}
}

// Heard implements device.Route.
func (p *paths) Heard(from conn.Endpoint, datagrams int) {
	p.arrived.Add(uint64(datagrams))
	if last := p.last.Load(); last == nil || *last != from {
		latest := from // so that only a change allocates memory
		p.last.Store(&latest)
	}
	if w := p.active.Load(); w != nil && leadsTo(w.to, from) {
		p.net.raise(&p.heard)
		return
	}
	p.heardElsewhere(from)
}

// heardElsewhere handles a packet or a handshake on another way than the active one: the peer uses that way.
func (p *paths) heardElsewhere(from conn.Endpoint) {
	p.mu.Lock()
	defer p.mu.Unlock()
	now := time.Now()
	w := p.find(from)
	active := p.active.Load()
	p.aliveAt = now
	if w.relayed() {
		p.answersPings = true
	}
	switch {
	case w == active:
		p.net.raise(&p.heard)
	case p.shouldFollow(active, w, now):
		p.use(w, now)
	default:
		p.consider(w, now)
		if now.Sub(p.checked) > checkInterval {
			p.check(now)
		}
	}
}

// shouldFollow reports whether the active way is left, without a ping, for another on which the peer was heard. The
// caller holds mu.
func (p *paths) shouldFollow(active, other *way, now time.Time) bool {
	if active == nil || !p.answersPings {
		return true
	}
	if p.heardAt.IsZero() && !p.heard.Load() { // the active way is not known to work
		return true
	}
	return !p.hearing(now) && other.rank(now) <= active.rank(now)
}

// distance returns the round trip of the active way, or zero if too few pings were answered. An idle way has had few
// pings, each of which may have been late, so distance sends another until there are enough.
func (p *paths) distance() time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	now, w := time.Now(), p.active.Load()
	if w == nil {
		return 0
	}
	if p.answersPings && w.answers < distanceAnswers && now.Sub(w.askedAt) > 2*pathInterval {
		p.ask(w, now)
	}
	if w.answers < distanceAnswers/2 {
		return 0
	}
	return w.rtt
}

// describe adds what the paths know to a peer's status.
func (p *paths) describe(s *PeerStatus) {
	p.mu.Lock()
	defer p.mu.Unlock()
	now, w := time.Now(), p.active.Load()
	if w == nil {
		return
	}
	s.Endpoint = addrOf(w.to)
	s.RTT = w.rtt
	s.NAT = p.nat
	s.Silent = p.silent(now)
	if r, ok := w.to.(relayed); ok {
		s.Relay = r.link.Relay
		for _, o := range p.ways {
			if !o.relayed() {
				s.Avoided = max(s.Avoided, o.avoidUntil.Sub(now))
			}
		}
	}
}
