// Package ipaddr tells addresses on the internet from private ones, and has the addresses of machines that reach the
// internet only over IPv6.
package ipaddr

import "net/netip"

// sharedSpace is the private range of carriers and VPNs (RFC 6598).
var sharedSpace = netip.MustParsePrefix("100.64.0.0/10")

// IsPublic reports whether an address belongs to the internet.
func IsPublic(a netip.Addr) bool {
	return a.IsGlobalUnicast() && !a.IsPrivate() && !sharedSpace.Contains(a)
}
