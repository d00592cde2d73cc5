package state

import (
	"net/netip"
	"slices"

	"github.com/docker/docker/api/types/swarm"
)

// ingressBits gives the ingress network room for 4,000 tasks with published ports; Swarm's /24 runs out at 250.
const ingressBits = 20

// quietRanges are private ranges that the defaults of clouds, routers, VPNs and container tools leave alone, the
// quietest first. The last is for machines that route all of 10.0.0.0/8.
var quietRanges = []netip.Prefix{
	netip.MustParsePrefix("10.232.0.0/13"),
	netip.MustParsePrefix("10.72.0.0/13"),
	netip.MustParsePrefix("172.28.0.0/14"),
}

// SwarmPool is the default address pool of Docker's swarms, and of those that 0.1 and 0.2 have created.
var SwarmPool = netip.MustParsePrefix("10.0.0.0/8")

// IsNarrowRoute reports whether a route leads to a particular network. VPNs replace the default route by a few very
// wide ones, which name no particular network either.
func IsNarrowRoute(p netip.Prefix) bool { return p.IsValid() && p.Bits() >= 8 }

// DefaultPool returns the address pool for a swarm whose machines have these routes.
func DefaultPool(routes []netip.Prefix) netip.Prefix {
	i := slices.IndexFunc(quietRanges, func(p netip.Prefix) bool { return !slices.ContainsFunc(routes, p.Overlaps) })
	return quietRanges[max(i, 0)]
}

// IngressSubnet returns a subnet for the ingress network that is in a quiet range and, if there are pools, in one of
// them, and overlaps nothing that is taken. It returns false if there is none.
func IngressSubnet(pools, taken []netip.Prefix) (netip.Prefix, bool) {
	for _, quiet := range quietRanges {
		for a := quiet.Addr().As4(); quiet.Contains(netip.AddrFrom4(a)); {
			p := netip.PrefixFrom(netip.AddrFrom4(a), ingressBits)
			holds := func(pool netip.Prefix) bool { return pool.Bits() < ingressBits && pool.Overlaps(p) }
			isAllowed := len(pools) == 0 || slices.ContainsFunc(pools, holds)
			if isAllowed && !slices.ContainsFunc(taken, p.Overlaps) {
				return p, true
			}
			a[2] += 1 << (24 - ingressBits)
			if a[2] == 0 {
				a[1]++
			}
		}
	}
	return netip.Prefix{}, false
}

// Leaves reports whether the ingress network is moving away from one of its subnets: it still has the subnet, but its
// spec names another IPv4 subnet instead. The leader allocates nothing there, and takes the subnet away once it is
// unused. Leaders do so from level 3 on.
func (n *Network) Leaves(subnet netip.Prefix) bool {
	if !n.Spec.Ingress || n.Spec.IPAMOptions == nil || !subnet.Addr().Is4() {
		return false
	}
	other := false
	for _, c := range n.Spec.IPAMOptions.Configs {
		p := SubnetOf(c)
		if p == subnet {
			return false
		}
		other = other || p.Addr().Is4()
	}
	return other
}

// SubnetOf returns the subnet of a configuration, or an invalid one.
func SubnetOf(c swarm.IPAMConfig) netip.Prefix {
	p, _ := netip.ParsePrefix(c.Subnet)
	return p.Masked()
}
