package mesh

import (
	"net/netip"
	"slices"
	"time"

	"golang.zx2c4.com/wireguard/conn"
)

// maxPaths limits the addresses and relays that are remembered for a peer.
const maxPaths = 24

// A path leads to a peer through a UDP address or a relay. Its target does not change.
type path struct {
	id uint16
	to conn.Endpoint
	quality
}

// quality is what is known about a path. paths.mu guards it.
type quality struct {
	// rtt is the round trip without the time in queues, so that a busy path compares with an idle one; zero: unknown.
	rtt                 time.Duration
	delay               time.Duration // how long answers have taken lately, with the time in queues
	answers             int
	askedAt, answeredAt time.Time
	translated          bool // the peer sees this node at the address of a NAT
	usedSince           time.Time
	avoidUntil          time.Time
	penalty             time.Duration // how long it was avoided last
}

// Ranks of paths, the best first.
const (
	rankDirect = iota
	rankRelay
	rankLeader // the leader's relay: the leader has other work
	rankTunnel // a relay that is reached through another manager, which loads both
	rankAvoided
)

func (pa *path) rank(now time.Time) int {
	r, isRelay := pa.to.(relayed)
	switch {
	case now.Before(pa.avoidUntil):
		return rankAvoided
	case !isRelay:
		return rankDirect
	case r.link.Tunneled:
		return rankTunnel
	case r.link.Leads():
		return rankLeader
	}
	return rankRelay
}

func (pa *path) relayed() bool {
	_, ok := pa.to.(relayed)
	return ok
}

// better reports whether pa, which has just answered, is worth switching to from the active path.
func (pa *path) better(active *path, now time.Time) bool {
	rank, activeRank := pa.rank(now), active.rank(now)
	if rank != activeRank || rank == rankAvoided {
		return rank < activeRank
	}
	muchNearer := pa.rtt < active.rtt*nearer/100 && active.rtt-pa.rtt >= minGain
	return active.answers >= minAnswers && muchNearer
}

// record adds the round trip of an answer. rtt drops to a shorter value at once, but rises only slowly.
func (q *quality) record(rtt time.Duration, now time.Time) {
	if q.answers == 0 || rtt < q.rtt {
		q.rtt = rtt
	}
	q.rtt += min(rtt-q.rtt, q.rtt) / 64
	q.delay = max(min(rtt, lostAfter/2), q.delay/2)
	q.answers++
	q.answeredAt = now
}

// penalize avoids a path that has failed, for at least some time.
func (q *quality) penalize(least time.Duration, now time.Time) {
	if now.Sub(q.usedSince) > provenAfter && now.Sub(q.avoidUntil) > provenAfter {
		q.penalty = 0
	}
	q.penalty = min(max(2*q.penalty, least), lastPenalty)
	q.avoidUntil = now.Add(q.penalty)
}

// leadsTo reports whether datagrams to both endpoints take the same path. For UDP, the local address must match, too.
func leadsTo(a, b conn.Endpoint) bool {
	if a == b {
		return true
	}
	x, aIsUDP := a.(*endpoint)
	y, bIsUDP := b.(*endpoint)
	if !aIsUDP || !bIsUDP {
		return false
	}
	return x.addr == y.addr && x.SrcIP() == y.SrcIP()
}

// addrOf returns the UDP address of an endpoint, if it has one.
func addrOf(ep conn.Endpoint) netip.AddrPort {
	switch ep := ep.(type) {
	case relayed:
		return netip.AddrPort{}
	case *endpoint:
		return ep.addr
	}
	a, _ := netip.ParseAddrPort(ep.DstToString())
	return a
}

// direct returns the path to a UDP address, a new one if need be. The caller holds mu.
func (p *paths) direct(a netip.AddrPort) (*path, error) {
	for _, pa := range p.known {
		if addrOf(pa.to) == a {
			return pa, nil
		}
	}
	ep, err := p.net.bind.ParseEndpoint(a.String())
	if err != nil {
		return nil, err
	}
	return p.add(ep), nil
}

// find returns the path to an endpoint, a new one if need be. The caller holds mu.
func (p *paths) find(to conn.Endpoint) *path {
	for _, pa := range p.known {
		if leadsTo(pa.to, to) {
			return pa
		}
	}
	return p.add(to)
}

// add adds a path. If there are too many, it replaces the one that has not answered for the longest time.
func (p *paths) add(to conn.Endpoint) *path {
	p.lastID++
	if p.lastID == measuring {
		p.lastID++
	}
	pa := &path{id: p.lastID, to: to}
	if a := addrOf(to); a.IsValid() { // replace a path to the same address from another local address
		p.known = slices.DeleteFunc(p.known, func(o *path) bool {
			same := addrOf(o.to) == a
			if same {
				pa.id, pa.quality = o.id, o.quality
				if p.active.Load() == o {
					p.active.Store(pa)
				}
			}
			return same
		})
	}
	p.known = slices.DeleteFunc(p.known, func(o *path) bool {
		r, ok := o.to.(relayed)
		return ok && !r.link.Open() && p.active.Load() != o
	})
	if len(p.known) >= maxPaths {
		oldest := -1
		for i, o := range p.known {
			if o == p.active.Load() || (!o.relayed() && addrOf(o.to) == p.configured) {
				continue
			}
			if oldest < 0 || o.answeredAt.Before(p.known[oldest].answeredAt) {
				oldest = i
			}
		}
		p.known = slices.Delete(p.known, oldest, oldest+1)
	}
	p.known = append(p.known, pa)
	return pa
}

// pathOf is like find, but matches a UDP endpoint by its remote address alone, so the path keeps its local address.
func (p *paths) pathOf(from conn.Endpoint) *path {
	if a := addrOf(from); a.IsValid() {
		if i := slices.IndexFunc(p.known, func(pa *path) bool { return addrOf(pa.to) == a }); i >= 0 {
			return p.known[i]
		}
	}
	return p.find(from)
}

// relays returns the paths through relays that may reach the peer, those of followers first. The caller holds mu.
func (p *paths) relays() (all []*path) {
	for _, l := range p.net.links() {
		if p.node != "" && l.Reaches(p.node) {
			all = append(all, p.find(relayed{l, p.node}))
		}
	}
	return all
}

// others returns the paths beside the active one. The caller holds mu.
func (p *paths) others() []*path {
	all := append(slices.DeleteFunc(slices.Clone(p.known), (*path).relayed), p.relays()...)
	return slices.DeleteFunc(all, func(pa *path) bool { return pa == p.active.Load() })
}
