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

	"github.com/meshswarm/meshswarm/internal/wakeup"
	"github.com/meshswarm/meshswarm/mesh/device"
	"github.com/meshswarm/meshswarm/mesh/relay"
)

const (
	// pathInterval is how often the paths to peers are checked while they are in use.
	pathInterval = 100 * time.Millisecond
	// maxRTT is the longest round trip that is believed.
	maxRTT = 10 * time.Second
	// distanceAnswers is how many answered pings give a good estimate of a path's round trip.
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
	// relayed counts the sent datagrams that went to a relay, and changes counts how often a peer's path has changed.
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

// paths are the UDP addresses and relays that lead to one peer. They carry its datagrams on the best one.
//
// The handshake finds the first path: an initiation to a peer that is new or does not respond goes everywhere at once,
// and the session begins on the path whose copy arrived first. From then on the two nodes ping each other
// (path_search.go), and leave a path only for another that answers (path_choice.go). Until the peer answers pings,
// datagrams go to where it was last heard, which is WireGuard's rule.
type paths struct {
	net  *pathNet
	node string // the peer's ID; empty: no relay reaches it
	peer atomic.Pointer[device.Peer]

	active atomic.Pointer[path]          // where datagrams go; nil: nowhere yet
	last   atomic.Pointer[conn.Endpoint] // where the last datagram came from
	// Whether datagrams were sent, and whether any arrived on the active path, since the last tick.
	sent, heard atomic.Bool
	// The total numbers of datagrams sent and received, without control messages such as pings.
	departed, arrived atomic.Uint64
	addressed         atomic.Bool // the peer has allowed IPs; otherwise it gets no packets
	stable            atomic.Bool // the active path needs no keepalives

	mu           sync.Mutex
	configured   netip.AddrPort // where the peer is configured to listen
	known        []*path
	lastID       uint16
	heardAt      time.Time // on the active path; zero: an initiation has to go everywhere
	aliveAt      time.Time // on any path
	response     uint32    // the index in the last response to an initiation
	nat          NAT       // the peer's
	sample       sample
	measurements map[uint32]*measurement
	search
}

var _ device.Route = (*paths)(nil)

var errNoPath = errors.New("no path to the peer is known")

// configure sets where the peer is configured to listen.
func (p *paths) configure(a netip.AddrPort) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.configured = a
	if !a.IsValid() {
		return nil
	}
	pa, err := p.direct(a)
	switch {
	case err != nil:
		return err
	case p.active.Load() == nil, !p.answersPings:
		p.use(pa, time.Now())
		p.heardAt = time.Time{}
	default: // the peer has moved, or was found at a better address before
		p.check(time.Now())
		p.ask(pa, time.Now())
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
			return p.sendAll(datagrams, p.initiationEndpoints())
		case wg.MessageResponseType:
			return p.sendAll(datagrams, p.responseEndpoints(binary.LittleEndian.Uint32(first[4:])))
		default:
			keepalive = len(first) == wg.MessageKeepaliveSize
		}
	}
	pa := p.active.Load()
	if pa == nil {
		return errNoPath
	}
	if !keepalive {
		p.net.raise(&p.sent)
	}
	p.departed.Add(count)
	err := p.net.bind.Send(datagrams, pa.to)
	if pa.relayed() {
		p.net.relayed.Add(count)
		if errors.Is(err, net.ErrClosed) {
			return p.net.bind.Send(datagrams, p.replaceRelay(pa).to)
		}
	}
	return err
}

// replaceRelay switches from a relay whose connection has ended to another relay, if any, and returns the active path.
func (p *paths) replaceRelay(closed *path) *path {
	p.mu.Lock()
	defer p.mu.Unlock()
	if others := p.relays(); p.active.Load() == closed && len(others) > 0 {
		p.use(others[0], time.Now())
	}
	return p.active.Load()
}

// sendAll sends datagrams to several endpoints. It returns an error only if all of them fail.
func (p *paths) sendAll(datagrams [][]byte, to []conn.Endpoint) error {
	err := errNoPath
	for _, ep := range to {
		if e := p.net.bind.Send(datagrams, ep); e == nil || errors.Is(err, errNoPath) {
			err = e
		}
	}
	return err
}

// initiationEndpoints returns the endpoints for an initiation: the active path, and unless that is known to work, also
// the relays, the configured address and all paths that have ever answered.
func (p *paths) initiationEndpoints() (to []conn.Endpoint) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if active := p.active.Load(); active != nil {
		to = append(to, active.to)
	}
	if p.heardAt.IsZero() {
		for _, pa := range p.others() {
			if pa.relayed() || pa.answers > 0 || addrOf(pa.to) == p.configured {
				to = append(to, pa.to)
			}
		}
	}
	return to
}

// responseEndpoints returns the endpoints for the handshake response with an index. It goes to where the last datagram
// came from. A repeated response also goes through the relays, because UDP may pass in one direction only.
func (p *paths) responseEndpoints(index uint32) (to []conn.Endpoint) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if last := p.last.Load(); last != nil {
		to = append(to, *last)
	}
	if index == p.response {
		for _, pa := range p.relays() {
			to = append(to, pa.to)
		}
	}
	p.response = index
	return to
}

// Unanswered implements device.Route: the path may have ended, so the next initiation goes everywhere. The kernel
// chooses the address to send from, because the last one may not get through.
func (p *paths) Unanswered() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.heardAt = time.Time{}
	p.keepAlive(true)
	if pa := p.active.Load(); pa != nil {
		pa.to.ClearSrc()
	}
}

// Heard implements device.Route.
func (p *paths) Heard(from conn.Endpoint, datagrams int) {
	p.arrived.Add(uint64(datagrams))
	if last := p.last.Load(); last == nil || *last != from {
		latest := from // so that only a change allocates memory
		p.last.Store(&latest)
	}
	if pa := p.active.Load(); pa != nil && leadsTo(pa.to, from) {
		p.net.raise(&p.heard)
		return
	}
	p.heardElsewhere(from)
}

// heardElsewhere handles a packet or a handshake on another path than the active one: the peer uses that path.
func (p *paths) heardElsewhere(from conn.Endpoint) {
	p.mu.Lock()
	defer p.mu.Unlock()
	now := time.Now()
	pa := p.find(from)
	active := p.active.Load()
	p.aliveAt = now
	if pa.relayed() {
		p.answersPings = true
	}
	switch {
	case pa == active:
		p.net.raise(&p.heard)
	case p.shouldFollow(active, pa, now):
		p.use(pa, now)
	default:
		p.consider(pa, now)
		if now.Sub(p.checked) > checkInterval {
			p.check(now)
		}
	}
}

// shouldFollow reports whether the active path is left, without a ping, for another on which the peer was heard. The
// caller holds mu.
func (p *paths) shouldFollow(active, other *path, now time.Time) bool {
	if active == nil || !p.answersPings {
		return true
	}
	if p.heardAt.IsZero() && !p.heard.Load() { // the active path is not known to work
		return true
	}
	return !p.hearing(now) && other.rank(now) <= active.rank(now)
}

// distance returns the round trip of the active path, or zero if too few pings were answered. An idle path has had few
// pings, each of which may have been late, so distance sends another until there are enough.
func (p *paths) distance() time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	now, pa := time.Now(), p.active.Load()
	if pa == nil {
		return 0
	}
	if p.answersPings && pa.answers < distanceAnswers && now.Sub(pa.askedAt) > 2*pathInterval {
		p.ask(pa, now)
	}
	if pa.answers < distanceAnswers/2 {
		return 0
	}
	return pa.rtt
}

// describe adds what the paths know to a peer's status.
func (p *paths) describe(s *PeerStatus) {
	p.mu.Lock()
	defer p.mu.Unlock()
	now, pa := time.Now(), p.active.Load()
	if pa == nil {
		return
	}
	s.Endpoint = addrOf(pa.to)
	s.RTT = pa.rtt
	s.NAT = p.nat
	s.Silent = p.silent(now)
	if r, ok := pa.to.(relayed); ok {
		s.Relay = r.link.Relay
		for _, o := range p.known {
			if !o.relayed() {
				s.Avoided = max(s.Avoided, o.avoidUntil.Sub(now))
			}
		}
	}
}
