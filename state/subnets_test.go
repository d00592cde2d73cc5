package state

import (
	"net/netip"
	"strings"
	"testing"
)

func TestSubnetsOfANewSwarm(t *testing.T) {
	prefixes := func(text string) (out []netip.Prefix) {
		for s := range strings.FieldsSeq(text) {
			out = append(out, netip.MustParsePrefix(s))
		}
		return out
	}
	for _, tt := range []struct{ routes, given, pool, ingress string }{
		{"10.0.0.0/24 172.17.0.0/16", "", "10.232.0.0/13", "10.232.0.0/20"},
		{"10.233.0.0/16", "", "10.72.0.0/13", "10.72.0.0/20"},
		{"10.0.0.0/8", "", "172.28.0.0/14", "172.28.0.0/20"},
		{"10.0.0.0/8 172.16.0.0/12", "", "10.232.0.0/13", "invalid Prefix"},
		{"10.232.0.0/16 10.233.1.0/24", "10.0.0.0/8", "10.72.0.0/13", "10.233.16.0/20"},
		{"", "10.20.0.0/16", "10.232.0.0/13", "invalid Prefix"},
		{"", "10.232.0.0/20", "10.232.0.0/13", "invalid Prefix"}, // ingress would leave no room for others
	} {
		pool, pools := DefaultPool(prefixes(tt.routes)), prefixes(tt.given)
		if pools == nil {
			pools = []netip.Prefix{pool}
		}
		ingress, _ := IngressSubnet(pools, prefixes(tt.routes))
		if pool.String() != tt.pool || ingress.String() != tt.ingress {
			t.Errorf("%+v: pool %s, ingress %s", tt, pool, ingress)
		}
	}
}
