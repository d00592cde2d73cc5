package ipv6only

import (
	"net/netip"
	"slices"
)

// metadataServices are the well-known IPv6 addresses of clouds' metadata services that are not link-local.
var metadataServices = []netip.Addr{
	netip.MustParseAddr("fd00:ec2::254"),     // AWS
	netip.MustParseAddr("fd20:ce::254"),      // Google
	netip.MustParseAddr("fd00:a9fe:a9fe::1"), // Akamai
	netip.MustParseAddr("fd00:42::42"),       // Scaleway
}

// IsMetadata reports whether an address leads to a cloud's metadata service. Any address that ends in 169.254.169.254
// counts: that covers Oracle's service, and a NAT64 that the name servers do not announce.
func IsMetadata(a netip.Addr) bool {
	b := a.As16()
	return slices.Contains(metadataServices, a) || [4]byte(b[12:]) == [4]byte{169, 254, 169, 254}
}
