package netstack

import (
	"net/netip"

	"github.com/meshswarm/meshswarm/netstack/packet"
)

// A Swap lets a task have its service's fixed address on its device, so that a server can bind to it. The link
// exchanges the two addresses in every packet, in both directions. The rest of the data plane knows the task only by
// its own address, and the fixed one only as a VIP, so an update can have two such tasks at once.
type Swap struct{ Own, Fixed netip.Addr }

// Swaps has at most one Swap for each IP version.
type Swaps []Swap

// AddrPort is Addr for an address with a port.
func (all Swaps) AddrPort(a netip.AddrPort) netip.AddrPort {
	return netip.AddrPortFrom(all.Addr(a.Addr()), a.Port())
}

// Addr returns what an address on one side of the link is on the other.
func (all Swaps) Addr(a netip.Addr) netip.Addr {
	for _, s := range all {
		switch a {
		case s.Own:
			return s.Fixed
		case s.Fixed:
			return s.Own
		}
	}
	return a
}

// replacement returns the argument of packet.Translate for an address. That is nil if the address stays.
func (all Swaps) replacement(a netip.Addr, into *[16]byte) *[16]byte {
	other := all.Addr(a)
	if other == a {
		return nil
	}

	*into = addrKey(other)
	return into
}

// apply exchanges the addresses of a packet, and those of the packet that it quotes if it is an ICMP error.
func (all Swaps) apply(p *packet.Packet, h *packet.Info) {
	var srcKey, dstKey [16]byte
	src := all.replacement(packet.Src(p.IP), &srcKey)
	dst := all.replacement(packet.Dst(p.IP), &dstKey)

	if !h.Frag && packet.IsICMPError(p.IP, h) {
		if q, ok := packet.ParseQuote(p.IP, h); ok {
			p.TranslateError(h, &q, src, dst)
			return
		}
	}
	p.Translate(h, src, dst)
}

// writeSwapped sends a packet of n bytes to a task with Swaps. It changes a copy, because the parts may be data that
// the stack sends again.
func (l *Link) writeSwapped(hdr packet.VnetHeader, parts [][]byte, n int) {
	p, ok := packet.New(n)
	if !ok {
		l.f.drop(dropNoBuffer)
		return
	}
	defer p.Release()

	p.Vnet = hdr
	rest := p.IP
	for _, part := range parts {
		rest = rest[copy(rest, part):]
	}

	_, h, ok := packet.Parse(p.IP)
	if !ok {
		l.f.drop(dropMalformed)
		return
	}
	l.cfg.Swaps.apply(&p, &h)

	if err := l.dev.write(&p); err != nil {
		l.f.drop(dropWrite)
		return
	}
	l.f.metrics.toLinks.Add(uint64(n))
}
