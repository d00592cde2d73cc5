package meshtest

import (
	"net/netip"
	"sync"
)

// NAT stands between some binds and the rest of a Network, as a home router does. It lets a datagram in only from where
// the bind behind it has sent one.
type NAT struct {
	Public netip.Addr
	// Symmetric NATs use another port for each destination, so that nobody can tell a peer where to send to.
	Symmetric bool

	mu       sync.Mutex
	lastPort uint16
	mappings map[flow]*mapping
}

// flow is the key of a mapping. to is set only if the NAT is symmetric.
type flow struct{ inside, to netip.AddrPort }

type mapping struct {
	inside netip.AddrPort
	port   uint16
	to     map[netip.AddrPort]bool
}

// Behind puts a bind behind a NAT. Binds behind the same one reach each other directly.
func (b *Bind) Behind(n *NAT) *Bind {
	b.nat = n
	return b
}

// Forget makes the NAT forget its mappings.
func (n *NAT) Forget() {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.mappings = nil
}

// out returns the address that a datagram leaves from.
func (n *NAT) out(from, to netip.AddrPort) netip.AddrPort {
	n.mu.Lock()
	defer n.mu.Unlock()
	key := flow{inside: from}
	if n.Symmetric {
		key.to = to
	}
	m := n.mappings[key]
	if m == nil {
		n.lastPort++
		m = &mapping{inside: from, port: 40000 + n.lastPort, to: map[netip.AddrPort]bool{}}
		if n.mappings == nil {
			n.mappings = map[flow]*mapping{}
		}
		n.mappings[key] = m
	}
	m.to[to] = true
	return netip.AddrPortFrom(n.Public, m.port)
}

// in returns the bind's address that a datagram from outside goes to.
func (n *NAT) in(from, to netip.AddrPort) (inside netip.AddrPort, ok bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, m := range n.mappings {
		if m.port == to.Port() && m.to[from] {
			return m.inside, true
		}
	}
	return inside, false
}

// deliveryLocked returns the source and the receiver of a datagram; the receiver is nil if there is none.
func (n *Network) deliveryLocked(from *Bind, to netip.AddrPort) (source netip.AddrPort, dst *Bind) {
	dst = n.binds[to]
	if dst != nil && dst.nat == from.nat {
		return from.addr, dst
	}
	source = from.addr
	if from.nat != nil {
		source = from.nat.out(from.addr, to)
	}
	if dst != nil && dst.nat == nil {
		return source, dst
	}
	for _, b := range n.binds {
		if b.nat == nil || b.nat.Public != to.Addr() {
			continue
		}
		if inside, ok := b.nat.in(source, to); ok {
			return source, n.binds[inside]
		}
	}
	return source, nil
}
