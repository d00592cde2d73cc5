package mesh

import (
	"net/netip"
	"slices"
	"time"

	"golang.zx2c4.com/wireguard/conn"
)

// maxWays limits the addresses and relays that are remembered for a peer.
const maxWays = 24

// way is one network path to a peer: a UDP address or a relay. Its target does not change.
type way struct {
	id uint16
	to conn.Endpoint
	quality
}

// quality is what is known about a way. paths.mu guards it.
type quality struct {
	// rtt is the round trip without the time in queues, so that a busy way compares with an idle one; zero: unknown.
	rtt                 time.Duration
	delay               time.Duration // how long answers have taken lately, with the time in queues
	answers             int
	askedAt, answeredAt time.Time
	translated          bool // the peer sees this node at the address of a NAT
	usedSince           time.Time
	avoidUntil          time.Time
	penalty             time.Duration // how long it was avoided last
}

// Ranks of ways, the best first.
const (
	rankDirect = iota
	rankRelay
	rankLeader // the leader's relay: the leader has other work
	rankTunnel // a relay that is reached through another manager, which loads both
	rankAvoided
)

func (w *way) rank(now time.Time) int {
	r, isRelay := w.to.(relayed)
	switch {
	case now.Before(w.avoidUntil):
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

func (w *way) relayed() bool {
	_, ok := w.to.(relayed)
	return ok
}

// better reports whether w, which has just answered, is worth switching to from the active way.
func (w *way) better(active *way, now time.Time) bool {
	rank, activeRank := w.rank(now), active.rank(now)
	if rank != activeRank || rank == rankAvoided {
		return rank < activeRank
	}
	muchNearer := w.rtt < active.rtt*nearer/100 && active.rtt-w.rtt >= minGain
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

// penalize avoids a way that has failed, for at least some time.
func (q *quality) penalize(least time.Duration, now time.Time) {
	if now.Sub(q.usedSince) > provenAfter && now.Sub(q.avoidUntil) > provenAfter {
		q.penalty = 0
	}
	q.penalty = min(max(2*q.penalty, least), lastPenalty)
	q.avoidUntil = now.Add(q.penalty)
}

// leadsTo reports whether datagrams to both endpoints take the same way. For UDP, the local address must match, too.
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

// direct returns the way to a UDP address, a new one if need be. The caller holds mu.
func (p *paths) direct(a netip.AddrPort) (*way, error) {
	for _, w := range p.ways {
		if addrOf(w.to) == a {
			return w, nil
		}
	}
	ep, err := p.net.bind.ParseEndpoint(a.String())
	if err != nil {
		return nil, err
	}
	return p.add(ep), nil
}

// find returns the way to an endpoint, a new one if need be. The caller holds mu.
func (p *paths) find(to conn.Endpoint) *way {
	for _, w := range p.ways {
		if leadsTo(w.to, to) {
			return w
		}
	}
	return p.add(to)
}

// add adds a way. If there are too many, it replaces the one that has not answered for the longest time.
func (p *paths) add(to conn.Endpoint) *way {
	p.lastWay++
	if p.lastWay == measuring {
		p.lastWay++
	}
	w := &way{id: p.lastWay, to: to}
	if a := addrOf(to); a.IsValid() { // replace a way to the same address from another local address
		p.ways = slices.DeleteFunc(p.ways, func(o *way) bool {
			same := addrOf(o.to) == a
			if same {
				w.id, w.quality = o.id, o.quality
				if p.active.Load() == o {
					p.active.Store(w)
				}
			}
			return same
		})
	}
	p.ways = slices.DeleteFunc(p.ways, func(o *way) bool {
		r, ok := o.to.(relayed)
		return ok && !r.link.Open() && p.active.Load() != o
	})
	if len(p.ways) >= maxWays {
		oldest := -1
		for i, o := range p.ways {
			if o == p.active.Load() || (!o.relayed() && addrOf(o.to) == p.configured) {
				continue
			}
			if oldest < 0 || o.answeredAt.Before(p.ways[oldest].answeredAt) {
				oldest = i
			}
		}
		p.ways = slices.Delete(p.ways, oldest, oldest+1)
	}
	p.ways = append(p.ways, w)
	return w
}

// wayOf is like find, but matches a UDP endpoint by its remote address alone, so the way keeps its local address.
func (p *paths) wayOf(from conn.Endpoint) *way {
	if a := addrOf(from); a.IsValid() {
		if i := slices.IndexFunc(p.ways, func(w *way) bool { return addrOf(w.to) == a }); i >= 0 {
			return p.ways[i]
		}
	}
	return p.find(from)
}

// relays returns the ways through relays that may reach the peer, those of followers first. The caller holds mu.
func (p *paths) relays() (all []*way) {
	for _, l := range p.net.links() {
		if p.node != "" && l.Reaches(p.node) {
			all = append(all, p.find(relayed{l, p.node}))
		}
	}
	return all
}

// others returns the ways beside the active one. The caller holds mu.
func (p *paths) others() []*way {
	all := append(slices.DeleteFunc(slices.Clone(p.ways), (*way).relayed), p.relays()...)
	return slices.DeleteFunc(all, func(w *way) bool { return w == p.active.Load() })
}
