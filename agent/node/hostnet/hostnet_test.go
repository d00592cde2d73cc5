package hostnet

import (
	"errors"
	"net/netip"
	"testing"
)

func TestChooseAddr(t *testing.T) {
	addrs := func(list ...string) (out []netip.Addr) {
		for _, a := range list {
			out = append(out, netip.MustParseAddr(a))
		}
		return out
	}
	const loopback4, loopback6, link = "127.0.0.1", "::1", "fe80::1"
	for _, c := range []struct {
		name   string
		v4, v6 string // sources of the default routes
		own    []netip.Addr
		want   string // empty: the user has to choose
	}{
		{"default route", "192.0.2.7", "2001:db8::7", addrs(loopback4, "192.0.2.7", "2001:db8::7"), "192.0.2.7"},
		{"IPv6 only", "", "2001:db8::7", addrs(loopback4, loopback6, link, "2001:db8::7"), "2001:db8::7"},
		{"IPv6 only, and a bridge of the engine", "", "2001:db8::7", addrs("172.17.0.1", "2001:db8::7"), "2001:db8::7"},
		{"IPv6 without a default route", "", "", addrs(loopback4, loopback6, link, "fd12::1"), "fd12::1"},
		{"one of each without a default route", "", "", addrs("192.0.2.7", "fd12::1"), "192.0.2.7"},
		{"on its own", "", "", addrs(loopback4, loopback6, link), "127.0.0.1"},
		{"several", "", "", addrs("192.0.2.7", "198.51.100.7"), ""},
		{"several of IPv6", "", "", addrs("fd12::1", "fd13::1"), ""},
	} {
		var v4, v6 netip.Addr
		if c.v4 != "" {
			v4 = netip.MustParseAddr(c.v4)
		}
		if c.v6 != "" {
			v6 = netip.MustParseAddr(c.v6)
		}
		got, err := chooseAddr(v4, v6, c.own)
		asWanted := err == nil && got.String() == c.want
		if c.want == "" {
			asWanted = errors.Is(err, ErrAmbiguousAddr)
		}
		if !asWanted {
			t.Errorf("%s: %v, %v, want %q", c.name, got, err, c.want)
		}
	}
}
