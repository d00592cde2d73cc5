package netstack

import (
	"crypto/sha256"
	"net/netip"
	"sync"

	"golang.org/x/sys/unix"

	"github.com/meshswarm/meshswarm/internal/budget"
	"github.com/meshswarm/meshswarm/netstack/packet"
)

// A stand-in is the address that a task sees for a client whose own address cannot be kept. It must not be the gateway,
// because servers trust their own subnets. Stand-ins are reserved addresses, from 241.0.0.0 to 254.255.255.255, which
// leaves out the mesh and the broadcast address.
const (
	firstStandInByte, standInBytes = 241, 14
	// standInTries is how many addresses are tried for a client, in case a network has the first.
	standInTries = 64
	// recentStandIns is how many of the latest stand-ins a node is guaranteed to remember.
	recentStandIns = 4096
)

var (
	reservedIPv4 = netip.MustParsePrefix("240.0.0.0/4")
	// reserved6to4 has the 6to4 addresses (RFC 3056) of reservedIPv4.
	reserved6to4 = netip.MustParsePrefix("2002:f000::/20")
	// translatedClients are IPv4 clients behind a translator (RFC 6052), which all share one /64.
	translatedClients = netip.MustParsePrefix("64:ff9b::/96")
)

// streamSource is sourceFor for TCP, whose client may be noClient.
func (p *proxy) streamSource(client netip.AddrPort, task netip.Addr) netip.AddrPort {
	if client == noClient {
		return netip.AddrPortFrom(gatewayFor(p.tables(), task), 0)
	}

	return p.sourceFor(client, task)
}

// sourceFor returns the address that a task sees as its client. That is the client's own if the task's reply to it
// comes back here, the gateway for a client on loopback, and otherwise a stand-in. The port is zero if several clients
// may share the address. The address is invalid if the task's network has none to offer.
func (p *proxy) sourceFor(client netip.AddrPort, task netip.Addr) netip.AddrPort {
	t := p.tables()
	own := client.Addr().Unmap()

	switch {
	case own.Is4() == task.Is4() && isOutside(t, own):
		return netip.AddrPortFrom(own, client.Port())
	case own.IsLoopback():
		return netip.AddrPortFrom(gatewayFor(t, task), 0)
	}

	standIn := standInFor(t, own, task)
	p.standIns.add(standIn)

	return netip.AddrPortFrom(standIn, 0)
}

// standInFor returns a client's stand-in towards a task, or the zero Addr if the task is in no network. All nodes get
// the same result for the tasks of a network, and applications store it in their bans, so it must never change.
//
// The network's ID is part of the hash. Outsiders do not know it, so they cannot search their addresses for one that
// has another client's stand-in.
func standInFor(t *tables, client, task netip.Addr) netip.Addr {
	n := t.networkOf(task)
	if n == nil {
		return netip.Addr{}
	}

	if !translatedClients.Contains(client) {
		client = budget.ClientOf(client).Addr()
	}

	hash := sha256.Sum256(append(client.AsSlice(), n.ID...))
	for range standInTries {
		first := firstStandInByte + hash[0]%standInBytes
		standIn := netip.AddrFrom4([4]byte{first, hash[1], hash[2], hash[3]})
		if task.Is6() {
			standIn = netip.AddrFrom16([16]byte{0x20, 0x02, first, hash[1], hash[2], hash[3], 15: 1})
		}

		if isOutside(t, standIn) {
			return standIn
		}

		hash = sha256.Sum256(hash[:])
	}

	return netip.Addr{}
}

// mayBeStandIn reports whether an address is reserved. Some clouds give such addresses to real machines, too.
func mayBeStandIn(a netip.Addr) bool { return reservedIPv4.Contains(a) || reserved6to4.Contains(a) }

// standInSet has the stand-ins that the node has used lately. A task that calls such a client back, as an ident query
// does, is refused at once, and nothing goes to the machine's network. The zero value is ready. Safe for concurrent
// use.
type standInSet struct {
	mu             sync.Mutex
	latest, before map[netip.Addr]bool
}

func (s *standInSet) add(a netip.Addr) {
	s.mu.Lock()
	defer s.mu.Unlock()

	if s.latest == nil || len(s.latest) == recentStandIns {
		s.before = s.latest
		s.latest = map[netip.Addr]bool{}
	}

	s.latest[a] = true
}

func (s *standInSet) has(a netip.Addr) bool {
	if !mayBeStandIn(a) {
		return false
	}

	s.mu.Lock()
	defer s.mu.Unlock()

	return s.latest[a] || s.before[a]
}

// answersFromFallback reports whether a packet is a task's answer to an outside client, from its address in
// Tables.Fallbacks. The stack has to get it even if that address is in an internal network, or if a kernel without
// policy routing has sent it through the task's default device. Such a segment opens no connection.
func (l *Link) answersFromFallback(t *tables, ip []byte, h *packet.Info) bool {
	if h.Proto != unix.IPPROTO_TCP || h.Flags&(packet.ACK|packet.RST) == 0 {
		return false
	}

	src := packet.Src(ip)
	published, isFallback := t.fallbackOf[src]
	if !isFallback || (!l.owns(src) && !l.owns(published)) {
		return false
	}

	return isOutside(t, packet.Dst(ip))
}
