package executor

import (
	"net/netip"
	"testing"

	"github.com/meshswarm/meshswarm/internal/ipaddr"
	"github.com/meshswarm/meshswarm/netstack/sandbox"
	"github.com/meshswarm/meshswarm/state"
)

func TestAddOutgoingIPv6(t *testing.T) {
	for name, c := range map[string]struct {
		change  func(*sandbox.DeviceSpec)
		sysctls map[string]string
		added   int
	}{
		"the default route": {added: 1},
		"another device":    {change: func(d *sandbox.DeviceSpec) { d.Default = false }},
		"a small MTU":       {change: func(d *sandbox.DeviceSpec) { d.MTU = 1200 }},
		"IPv6 is off":       {sysctls: map[string]string{"net.ipv6.conf.all.disable_ipv6": "1"}},
		"a fixed address in another subnet": {added: 1, change: func(d *sandbox.DeviceSpec) {
			d.Addrs = []netip.Prefix{netip.MustParsePrefix("10.0.2.53/24")}
			d.Gateways = []netip.Addr{netip.MustParseAddr("10.0.2.1")}
		}},
		"it has IPv6": {change: func(d *sandbox.DeviceSpec) {
			d.Addrs = append(d.Addrs, netip.MustParsePrefix("fd00:1::7/64"))
		}},
	} {
		t.Run(name, func(t *testing.T) {
			devices := []sandbox.DeviceSpec{{
				Name: "eth0", Default: true, MTU: 1420,
				Addrs:    []netip.Prefix{netip.MustParsePrefix("10.0.1.7/24")},
				Gateways: []netip.Addr{netip.MustParseAddr("10.0.1.1")},
			}}
			attached := []state.Attachment{{Addresses: devices[0].Addrs}}
			if c.change != nil {
				c.change(&devices[0])
			}
			before := len(devices[0].Addrs)
			addOutgoingIPv6(devices, attached, c.sysctls)
			d := devices[0]
			if err := d.Validate(); err != nil || len(d.Addrs) != before+c.added || len(d.Gateways) != 1+c.added {
				t.Errorf("got %+v (%v), want %d more addresses", d, err, c.added)
			}
			if own := attached[0].Addresses[0].Addr(); c.added > 0 && ipaddr.Origin(d.Addrs[1].Addr()) != own {
				t.Errorf("got the address %s, want one that stands for %s", d.Addrs[1], own)
			}
		})
	}
}
