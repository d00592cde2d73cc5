package site

import (
	"net"
	"net/netip"
	"strings"
	"sync"
	"time"

	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/sitespec"
)

// sharedRange is where VPNs such as Tailscale have their addresses (RFC 6598).
var sharedRange = netip.MustParsePrefix("100.64.0.0/10")

// domainAdmitsClient reports whether the site's domain admits the client, who can name any domain, whatever DNS
// says. Tasks are always admitted.
//
// A proxy that is not trusted often has a private address, and visitors from anywhere. So the addresses in
// X-Forwarded-For have to qualify, too. A client that lies there only shuts itself out.
func (e *exchange) domainAdmitsClient() bool {
	if e.site.guards.clients == sitespec.AnyClients || e.isTask() {
		return true
	}
	if !e.domainAdmits(e.clientAddr()) {
		return false
	}

	for _, line := range e.in.Header["X-Forwarded-For"] {
		for text := range strings.SplitSeq(line, ",") {
			text = strings.TrimSpace(text)
			if text == "" {
				continue
			}

			addr, err := parseForwardedAddr(text)
			if err != nil {
				return false
			}

			addr = addr.Unmap().WithZone("")
			if !e.routes.trusts(addr) && !e.domainAdmits(addr) {
				return false
			}
		}
	}
	return true
}

// domainAdmits reports whether the site's domain admits an address.
func (e *exchange) domainAdmits(addr netip.Addr) bool {
	switch {
	case addr.IsLoopback():
		return true
	case e.site.guards.clients == sitespec.LocalClients:
		return false
	case addr.IsPrivate(), addr.IsLinkLocalUnicast(), sharedRange.Contains(addr):
		return true
	}
	return e.routes.advertised[addr] || e.server.machine.isNeighbor(addr)
}

// advertisedAddrs returns the addresses of the nodes, from which their tasks arrive if they call another node. Unlike
// nodeAddrs, it leaves out state.LabelWebAddress, which may be a router's or a load balancer's.
func advertisedAddrs(nodes map[string]state.AssignedNode) map[netip.Addr]bool {
	all := map[netip.Addr]bool{}
	for _, n := range nodes {
		if addr := n.Mesh.Endpoint.Addr(); addr.IsValid() {
			all[addr.Unmap().WithZone("")] = true
		}
	}
	return all
}

const (
	// machineMemory is how long the machine's addresses are remembered. A provider may change a home's IPv6 prefix.
	machineMemory = 10 * time.Second
	// widestSubnet is the shortest prefix of one organization's IPv6 addresses. A shorter one is a whole provider's.
	widestSubnet = 48
)

// machine knows the addresses of the node's machine. It is safe for concurrent use.
type machine struct {
	interfaceAddrs func() ([]net.Addr, error)

	mu      sync.Mutex
	subnets []netip.Prefix
	read    time.Time
}

// isNeighbor reports whether an address is the machine's own, or in one of its IPv6 subnets: a LAN has global addresses
// in IPv6. A public IPv4 subnet is shared with the provider's other customers, and does not count.
func (m *machine) isNeighbor(addr netip.Addr) bool {
	m.mu.Lock()
	subnets := m.subnets
	isStale := time.Since(m.read) > machineMemory
	m.mu.Unlock()

	if isStale {
		subnets = m.refresh()
	}
	return anyContains(subnets, addr)
}

// refresh reads the machine's subnets. If that fails, the earlier ones stay.
func (m *machine) refresh() []netip.Prefix {
	addrs, err := m.interfaceAddrs()

	m.mu.Lock()
	defer m.mu.Unlock()

	m.read = time.Now()
	if err == nil {
		m.subnets = neighborSubnets(addrs)
	}
	return m.subnets
}

func neighborSubnets(addrs []net.Addr) (subnets []netip.Prefix) {
	for _, a := range addrs {
		p, err := netip.ParsePrefix(a.String())
		if err != nil {
			continue
		}

		if p.Addr().Is4() || p.Bits() < widestSubnet {
			p = netip.PrefixFrom(p.Addr(), p.Addr().BitLen())
		}
		subnets = append(subnets, p)
	}
	return subnets
}
