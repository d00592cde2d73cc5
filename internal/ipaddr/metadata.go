package ipaddr

import "net/netip"

// IsMetadata reports whether an address ends in 169.254.169.254. That covers Oracle's metadata service, and a NAT64
// that the name servers do not announce.
func IsMetadata(a netip.Addr) bool {
	b := a.As16()
	return [4]byte(b[12:]) == [4]byte{169, 254, 169, 254}
}
