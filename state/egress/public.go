package egress

import (
	"net/netip"

	"github.com/meshswarm/meshswarm/internal/ipaddr"
)

var (
	// globalIPv6 is the only part of IPv6 that is routed on the internet.
	globalIPv6 = netip.MustParsePrefix("2000::/3")
	// The addresses of NAT64 (RFC 6052) and 6to4 (RFC 3056) contain an IPv4 address.
	nat64     = netip.MustParsePrefix("64:ff9b::/96")
	sixToFour = netip.MustParsePrefix("2002::/16")

	// local are further ranges that lead into the machine's own network, if anywhere.
	local = []netip.Prefix{
		netip.MustParsePrefix("0.0.0.0/8"),
		netip.MustParsePrefix("168.63.129.16/32"), // the host of a virtual machine in Azure
		netip.MustParsePrefix("192.0.0.0/24"),     // RFC 6890
		netip.MustParsePrefix("198.18.0.0/15"),    // RFC 2544
		netip.MustParsePrefix("240.0.0.0/4"),      // reserved, and private in some clouds
	}
)

// IsPublic reports whether an address is on the internet, as far as the address alone shows that. The caller has to
// exclude the machine's own addresses, and to translate those of a NAT64 with its own prefix. It does not allocate.
func IsPublic(a netip.Addr) bool {
	a = a.Unmap()
	switch bytes := a.As16(); {
	case nat64.Contains(a):
		a = netip.AddrFrom4([4]byte(bytes[12:]))
	case sixToFour.Contains(a):
		a = netip.AddrFrom4([4]byte(bytes[2:6]))
	case a.Is6():
		return globalIPv6.Contains(a)
	}
	for _, p := range local {
		if p.Contains(a) {
			return false
		}
	}
	return ipaddr.IsPublic(a)
}
