package ipaddr

import (
	"net/netip"
	"slices"
	"testing"
)

// The cases are the examples of RFC 6052 section 2.4.
func TestNAT64(t *testing.T) {
	v4 := netip.MustParseAddr("192.0.2.33")
	for prefix, mapped := range map[string]string{
		"2001:db8::/32":         "2001:db8:c000:221::",
		"2001:db8:100::/40":     "2001:db8:1c0:2:21::",
		"2001:db8:122::/48":     "2001:db8:122:c000:2:2100::",
		"2001:db8:122:300::/56": "2001:db8:122:3c0:0:221::",
		"2001:db8:122:344::/64": "2001:db8:122:344:c0:2:2100:0",
		"2001:db8:122:344::/96": "2001:db8:122:344::192.0.2.33",
		"64:ff9b::/96":          "64:ff9b::192.0.2.33",
	} {
		t.Run(prefix, func(t *testing.T) {
			nat, want := NAT64{netip.MustParsePrefix(prefix)}, netip.MustParseAddr(mapped)
			if got := nat.ToIPv6(v4); got != want {
				t.Errorf("ToIPv6 = %s, want %s", got, want)
			}
			if got, _ := nat.ToIPv4(want); got != v4 {
				t.Errorf("ToIPv4 = %s, want %s", got, v4)
			}
			answer := []netip.Addr{nat.ToIPv6(probeAddrs[0]), nat.ToIPv6(probeAddrs[1])}
			if got := prefixesOf(answer); !slices.Equal(got, nat) {
				t.Errorf("the prefixes of %s are %s", answer, got)
			}
		})
	}
}

func TestOtherAnswersAreNoNAT64(t *testing.T) {
	answer := []netip.Addr{
		netip.MustParseAddr("2001:db8::53"), netip.MustParseAddr("::ffff:192.0.0.170"), probeAddrs[0],
	}
	if got := prefixesOf(answer); got != nil {
		t.Errorf("the prefixes of %s are %s", answer, got)
	}
}

func TestTaskAddr(t *testing.T) {
	task, gateway := netip.MustParsePrefix("10.0.1.7/24"), netip.MustParseAddr("10.0.1.1")
	mapped := TaskPrefix(task)
	if !mapped.Contains(TaskAddr(gateway)) || mapped.Contains(TaskAddr(netip.MustParseAddr("10.0.2.1"))) {
		t.Errorf("%s is not the subnet %s", mapped, task)
	}
	other := netip.MustParseAddr("2001:db8::a00:107")
	for a, want := range map[netip.Addr]netip.Addr{mapped.Addr(): task.Addr(), gateway: gateway, other: other} {
		if got := Origin(a); got != want {
			t.Errorf("Origin(%s) = %s, want %s", a, got, want)
		}
	}
}

func TestIsMetadata(t *testing.T) {
	for addr, want := range map[string]bool{
		"fd00:c1::a9fe:a9fe": true, "2001:db8:64::169.254.169.254": true,
		"fd20:ce::253": false, "2001:db8::a9fe:1": false, "192.0.2.1": false,
	} {
		if got := IsMetadata(netip.MustParseAddr(addr)); got != want {
			t.Errorf("IsMetadata(%s) = %v", addr, got)
		}
	}
}
