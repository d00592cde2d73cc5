package netstack

import (
	"context"
	"encoding/binary"
	"net/netip"

	"gvisor.dev/gvisor/pkg/tcpip/header"

	"github.com/meshswarm/meshswarm/internal/ctxtime"
	"github.com/meshswarm/meshswarm/netstack/packet"
)

// Path MTU discovery. The host knows how large packets to a node may be (Config.PathMTU) from its link, the route and
// what routers report. If routers report nothing, or their reports are filtered, larger packets just disappear. So
// while there are large packets to a node, it gets two probes in each round: a small one, and one of the path's MTU. If
// it only answers the small one, the next round has several sizes, and the largest that is answered is the new MTU. The
// same finds out whether larger sizes work: jumbo frames, or the old MTU after a while. While a node answers no probes,
// nothing changes.

const (
	// protoProbe is IANA's protocol number for experiments (RFC 3692). Such packets only go between nodes, inside
	// WireGuard.
	protoProbe = 253
	// A probe's payload: round (4 bytes), size of the probe (2), kind (1), zero (1); then zeros up to the size.
	probeLen                 = 8
	probeRequest, probeReply = 0, 1
)

// watch checks the paths that are in use until ctx ends.
func (s *paths) watch(ctx context.Context) error {
	for range ctxtime.AlignedTicks(ctx, pathInterval) {
		s.check()
	}
	return nil
}

// check runs one round of probes on each path that is in use.
func (s *paths) check() {
	self := s.f.tables().Self
	if !self.IsValid() {
		return
	}
	forget := false
	for node, p := range *s.byNode.Load() {
		if idle, old := s.isIdle(p); idle {
			forget = forget || old
			continue
		}
		top := s.hostMTU(node)
		s.mu.Lock()
		was := int(p.mtu.Load())
		sizes := p.nextRound(top)
		round, is := p.round, int(p.mtu.Load())
		s.mu.Unlock()
		if is < was {
			s.f.cfg.Logger.Warn("packets to a node must be smaller to arrive", "component", "netstack", "peer", node,
				"mtu", is, "was", was)
		}
		for _, size := range sizes {
			s.send(self, node, round, size, size, probeRequest)
		}
	}
	if forget {
		s.forget()
	}
}

// isIdle reports whether nothing uses a path, so that it need not be checked, and whether that has been so for long.
func (s *paths) isIdle(p *path) (idle, old bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if p.probed || p.busy.Load() {
		return false, false
	}
	p.idle++
	p.rest = max(p.rest-1, 0)
	return true, p.idle > pathIdle
}

// hostMTU returns the size of the largest packet to a node as far as the host knows. A size above the usual one only
// counts if two segments of a task fit into it.
func (s *paths) hostMTU(node netip.Addr) int {
	top := 0
	if s.f.cfg.PathMTU != nil {
		top = s.f.cfg.PathMTU(node)
	}
	gainsNothing := top > s.f.mtu && top < 2*s.f.mtu
	if top == 0 || gainsNothing {
		top = s.f.mtu
	}
	return min(max(top, minPath), max(maxPath, s.f.mtu))
}

// nextRound evaluates the last round, and returns the sizes of the next one's probes. The caller holds paths.mu.
func (p *path) nextRound(top int) (sizes []int) {
	mtu := int(p.mtu.Load())
	unanswered, missed := p.answered == 0, false
	switch {
	case !p.probed:
	case p.searching && unanswered:
		mtu = min(mtu, DefaultMTU) // which every node accepts
	case p.searching:
		mtu = max(p.answered, minPath)
	case p.answered >= mtu:
		p.misses = 0
	case !unanswered || mtu > DefaultMTU:
		p.misses++
		missed = true
	}
	if p.searching {
		p.pause = min(2*p.pause+1, pathRest)
		p.rest = p.pause
		p.searching = false
		p.misses = 0
	}
	p.rest = max(p.rest-1, 0)
	mtu = min(mtu, top)
	p.mtu.Store(int32(mtu))
	p.answered = 0
	p.round++ // late answers are ignored
	// After a miss, probing continues without further traffic, so that even a single large datagram leads to the right
	// MTU.
	p.probed = p.busy.Swap(false) || missed
	if !p.probed {
		return nil
	}
	p.idle = 0
	smallest := header.IPv6MinimumSize + probeLen
	if p.misses < pathMisses && (mtu == top || p.rest > 0) {
		return []int{smallest, mtu}
	}
	p.searching = true
	if p.misses > 0 {
		p.pause = 0
	}
	sizes = append(sizes, smallest, top, top) // twice, because one may get lost
	for _, size := range pathSizes {
		if size < top {
			sizes = append(sizes, size, size)
		}
	}
	return sizes
}

// send sends a probe of n bytes, or the answer to one of size bytes.
func (s *paths) send(from, to netip.Addr, round uint32, size, n int, kind byte) {
	hlen := header.IPv4MinimumSize
	if from.Is6() {
		hlen = header.IPv6MinimumSize
	}
	p, b, ok := packet.Build(from, to, protoProbe, n-hlen)
	if !ok {
		return
	}
	clear(b)
	binary.BigEndian.PutUint32(b, round)
	binary.BigEndian.PutUint16(b[4:], uint16(size))
	b[6] = kind
	s.f.mesh.push(&pkt{Packet: p})
}

// receive handles a probe of another node, or the answer to one.
func (s *paths) receive(from, self netip.Addr, ip []byte, h *packet.Info) {
	b := ip[h.L4:]
	if h.Frag || len(b) < probeLen {
		return
	}
	round := binary.BigEndian.Uint32(b)
	size := int(binary.BigEndian.Uint16(b[4:]))
	if b[6] == probeRequest {
		if size == len(ip) {
			s.send(self, from, round, size, h.L4+probeLen, probeReply)
		}
		return
	}
	p := (*s.byNode.Load())[from]
	if p == nil {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if p.round == round {
		p.answered = max(p.answered, size)
	}
}
