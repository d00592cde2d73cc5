package ipaddr

import (
	"net/netip"
	"testing"
)

func TestIs(t *testing.T) {
	for addr, want := range map[string]bool{
		"203.0.113.1": true, "2001:db8::1": true,
		"10.0.0.1": false, "100.64.0.1": false, "127.0.0.1": false, "169.254.0.1": false, "fd00::1": false,
	} {
		if got := IsPublic(netip.MustParseAddr(addr)); got != want {
			t.Errorf("Is(%s) = %v", addr, got)
		}
	}
}
