package executor

import (
	"net/netip"
	"slices"
	"strings"

	"github.com/meshswarm/meshswarm/internal/ipaddr"
	"github.com/meshswarm/meshswarm/netstack/sandbox"
)

// addOutgoingIPv6 gives the device with the default route an IPv6 address and gateway, unless it has some. That is for
// machines without an IPv4 route. It changes nothing if the task's sysctls turn IPv6 off.
func addOutgoingIPv6(devices []sandbox.DeviceSpec, sysctls map[string]string) {
	for key, value := range sysctls {
		if strings.HasSuffix(key, ".disable_ipv6") && value != "0" {
			return
		}
	}
	for i := range devices {
		d := &devices[i]
		hasIPv6 := slices.ContainsFunc(d.Addrs, func(p netip.Prefix) bool { return p.Addr().Is6() })
		hasDefaultRoute := d.Default && len(d.Gateways) > 0
		if !hasDefaultRoute || hasIPv6 || d.MTU < ipaddr.MinIPv6MTU {
			continue
		}
		// The addresses belong to the assignment, so they are copied.
		d.Addrs = append(slices.Clone(d.Addrs), ipaddr.TaskPrefix(d.Addrs[0]))
		d.Gateways = append(d.Gateways, ipaddr.TaskAddr(d.Gateways[0]))
	}
}
