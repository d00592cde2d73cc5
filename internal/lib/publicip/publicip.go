// Package publicip tells addresses on the internet from private ones.
package publicip

import "net/netip"

// sharedSpace is the private range of carriers and VPNs (RFC 6598).
var sharedSpace = netip.MustParsePrefix("100.64.0.0/10")

// Is reports whether an address belongs to the internet.
func Is(a netip.Addr) bool { return a.IsGlobalUnicast() && !a.IsPrivate() && !sharedSpace.Contains(a) }
