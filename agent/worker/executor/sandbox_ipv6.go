package executor

import (
	"net/netip"
	"slices"
	"strings"

	"github.com/meshswarm/meshswarm/internal/ipaddr"
	"github.com/meshswarm/meshswarm/netstack/sandbox"
	"github.com/meshswarm/meshswarm/state"
)

// addOutgoingIPv6 gives the device with the default route an IPv6 address and gateway, unless it has some. That is for
// machines without an IPv4 route. It changes nothing if the task's sysctls turn IPv6 off. The address follows from the
// one in the task's attachment, because replicas share a fixed address.
func addOutgoingIPv6(devices []sandbox.DeviceSpec, attached []state.Attachment, sysctls map[string]string) {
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

		own := attached[slices.IndexFunc(attached, func(a state.Attachment) bool { return a.NetworkID == d.NetworkID })]
		addr, gateway := ipaddr.TaskPrefix(own.Addresses[0]), ipaddr.TaskAddr(d.Gateways[0])
		for !addr.Contains(gateway) { // the fixed address is in another subnet of the network
			addr = netip.PrefixFrom(addr.Addr(), addr.Bits()-1)
		}
		d.Addrs = append(d.Addrs, addr)
		d.Gateways = append(d.Gateways, gateway)
	}
}
