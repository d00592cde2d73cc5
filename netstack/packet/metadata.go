package packet

import (
	"net/netip"
	"slices"
)

// metadataServices are the well-known addresses of clouds' metadata services that IsRemote does not rule out.
var metadataServices = []netip.Addr{
	netip.MustParseAddr("100.100.100.200"),   // Alibaba
	netip.MustParseAddr("fd20:ce::254"),      // Google
	netip.MustParseAddr("fd00:a9fe:a9fe::1"), // Akamai
	netip.MustParseAddr("fd00:42::42"),       // Scaleway
}

// azureHost serves a virtual machine's configuration, and is also its resolver.
var azureHost = netip.MustParseAddr("168.63.129.16")

// IsMetadata reports whether a destination is a cloud's metadata service at an address for which IsRemote is true.
func IsMetadata(to netip.AddrPort) bool {
	a := to.Addr()
	if b := a.As16(); nat64.Contains(a) {
		a = netip.AddrFrom4([4]byte(b[12:]))
	}

	const dnsPort = 53
	return slices.Contains(metadataServices, a) || (a == azureHost && to.Port() != dnsPort)
}
