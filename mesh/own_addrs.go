package mesh

import (
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"
)

const (
	// seenTime is how long a peer's report of this node's address stays valid. It is longer than the time between the
	// handshakes of an idle session.
	seenTime = 3 * time.Minute
	// maxObservations limits how many peers' reports are kept.
	maxObservations = 8
	// addrsTime is the age after which this node's known addresses are refreshed, when they are needed.
	addrsTime = 2 * time.Second
)

// NAT is the kind of NAT that a node is behind (RFC 4787, 4.1). The numbers are sent to peers.
type NAT byte

// Kinds of NAT.
const (
	NATUnknown NAT = iota // no peer has been reached by UDP
	NATNone
	NATCone      // one outside port for all peers: two such nodes find a direct path
	NATSymmetric // another port for each peer: only peers with an open port are reached directly
	NATSome      // cone or symmetric; a second peer would show which
)

// String returns a word for users, or "" if the kind is unknown.
func (n NAT) String() string {
	return map[NAT]string{NATNone: "none", NATCone: "cone", NATSymmetric: "symmetric", NATSome: "yes"}[n]
}

// ownAddrs knows the addresses at which this node may be reached.
type ownAddrs struct {
	only netip.Addr // the only local address to use; if it is unspecified, those of all interfaces are used
	port func() uint16

	mu           sync.Mutex
	observations []observation // the latest first
	machine      []netip.Addr
	machineAt    time.Time
}

// observation is a peer's report of the address that this node's datagrams come from.
type observation struct {
	addr, by   netip.AddrPort
	translated bool
	at         time.Time
}

// seen records that the peer at by has seen this node at addr, and reports whether addr belongs to a NAT.
func (o *ownAddrs) seen(addr, by netip.AddrPort) (translated bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	// Ports are not compared: if only the port differs, the peer's router has changed it, not this node's NAT.
	translated = !addr.Addr().IsLoopback() && !slices.Contains(o.local(), addr.Addr())
	// If the peer saw another address before, the NAT has forgotten its mappings, and what others saw is outdated.
	forgotten := slices.ContainsFunc(o.observations, func(s observation) bool { return s.by == by && s.addr != addr })
	o.observations = slices.DeleteFunc(o.observations, func(s observation) bool { return forgotten || s.by == by })
	// Drop an untranslated observation first, so that peers on the local network do not displace those beyond the NAT.
	if len(o.observations) == maxObservations {
		i := slices.IndexFunc(o.observations, func(s observation) bool { return !s.translated })
		if i < 0 {
			i = maxObservations - 1
		}
		o.observations = slices.Delete(o.observations, i, i+1)
	}
	o.observations = slices.Insert(o.observations, 0, observation{addr, by, translated, time.Now()})
	return translated
}

// recent returns the observations that still count. The caller holds mu.
func (o *ownAddrs) recent() []observation {
	o.observations = slices.DeleteFunc(o.observations, func(s observation) bool { return time.Since(s.at) > seenTime })
	return o.observations
}

// stale reports whether the latest observation is older than addrsTime, or there is none.
func (o *ownAddrs) stale() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return len(o.observations) == 0 || time.Since(o.observations[0].at) > addrsTime
}

// nat infers the kind of NAT from the recent observations.
func (o *ownAddrs) nat() NAT {
	port := o.port()
	o.mu.Lock()
	defer o.mu.Unlock()
	kind := NATUnknown
	var first netip.AddrPort
	for _, s := range o.recent() {
		switch {
		case !s.translated:
			kind = max(kind, NATNone)
		case s.addr == first: // two peers see the same address and port
			return NATCone
		case !first.IsValid(): // the first translated observation
			kind, first = NATSome, s.addr
		case s.addr.Addr() == first.Addr(): // two peers see the same address with different ports
			kind = NATSymmetric
		}
	}
	if kind == NATSome && first.Port() == port { // a NAT that preserves the port is assumed to be a cone
		return NATCone
	}
	return kind
}

// list returns the addresses: first those of a NAT, then the machine's own.
func (o *ownAddrs) list() (out candidates) {
	port := o.port()
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, s := range o.recent() {
		if s.translated && len(out) < maxCandidates/2 && !slices.Contains(out, s.addr) {
			out = append(out, s.addr)
		}
	}
	for _, ip := range o.local() {
		out = append(out, netip.AddrPortFrom(ip, port))
	}
	return out[:min(len(out), maxCandidates)]
}

// local returns this machine's addresses that the mesh uses. The caller holds mu.
func (o *ownAddrs) local() []netip.Addr {
	if !o.only.IsUnspecified() {
		return []netip.Addr{o.only}
	}
	if time.Since(o.machineAt) > addrsTime {
		o.machine, o.machineAt = interfaceAddrs(), time.Now()
	}
	return o.machine
}

// interfaceAddrs returns the addresses of the machine's interfaces. Public addresses come first, because a container
// engine's bridges may have more private addresses than fit into a message.
func interfaceAddrs() []netip.Addr {
	addrs, err := net.InterfaceAddrs()
	if err != nil {
		return nil
	}
	var public, private []netip.Addr
	for _, a := range addrs {
		n, ok := a.(*net.IPNet)
		if !ok {
			continue
		}
		switch ip, _ := netip.AddrFromSlice(n.IP); {
		case ip.Unmap().IsPrivate():
			private = append(private, ip.Unmap())
		case ip.IsGlobalUnicast():
			public = append(public, ip.Unmap())
		}
	}
	return append(public[:min(len(public), maxCandidates/2)], private...)
}
