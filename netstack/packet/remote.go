package packet

import "net/netip"

// metadataIPv6 is the address of AWS's metadata service. Unlike its IPv4 address, it is not link-local.
var metadataIPv6 = netip.MustParseAddr("fd00:ec2::254")

// Ranges for which IsGlobalUnicast is true, but which a connect would take to the host itself ("this network", RFC 1122
// section 3.2.1.3), or which contain another address: v4-compatible (RFC 4291 section 2.5.5.1), NAT64 (RFC 6052) and
// 6to4 (RFC 3056). That address must be allowed too.
var (
	thisNetwork  = netip.MustParsePrefix("0.0.0.0/8")
	v4Compatible = netip.MustParsePrefix("::/96")
	nat64        = netip.MustParsePrefix("64:ff9b::/96")
	sixToFour    = netip.MustParsePrefix("2002::/16")
)

// IsRemote reports whether a is the address of another machine. It returns false for the host's loopback and
// unspecified addresses, for link-local, multicast and broadcast addresses, for metadataIPv6, and if taken returns
// true. An IPv4 address that is embedded in a is checked, too.
func IsRemote(a netip.Addr, taken func(netip.Addr) bool) bool {
	if a.Is4In6() || a.Zone() != "" || !a.IsGlobalUnicast() {
		return false
	}
	if a == metadataIPv6 || taken(a) {
		return false
	}
	if a.Is4() {
		return !thisNetwork.Contains(a)
	}
	b := a.As16()
	switch {
	case v4Compatible.Contains(a), nat64.Contains(a):
		return IsRemote(netip.AddrFrom4([4]byte(b[12:])), taken)
	case sixToFour.Contains(a):
		return IsRemote(netip.AddrFrom4([4]byte(b[2:6])), taken)
	}
	return true
}
