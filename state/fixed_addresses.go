package state

import (
	"fmt"
	"net/netip"
	"slices"

	"github.com/docker/docker/api/types/swarm"
)

// LabelFixedAddresses lists, with commas, the addresses that a service wants as its virtual IPs: Compose's ipv4_address
// and ipv6_address. Subnets do not overlap, so an address also names its network. The service's tasks have these
// addresses on their interfaces, in place of their own.
const LabelFixedAddresses = "meshswarm.fixed-addresses"

// FixedAddresses returns the addresses that a service asks for.
func FixedAddresses(s *swarm.ServiceSpec) []netip.Addr {
	value, isSet := s.Labels[LabelFixedAddresses]
	if !isSet {
		return TaskFixedAddresses(&s.TaskTemplate)
	}

	addrs, _ := parseFixedAddresses(value) // the managers refuse invalid ones
	return addrs
}

// TaskFixedAddresses is FixedAddresses for the spec of a revision. Hooks and one-off commands have none.
func TaskFixedAddresses(t *swarm.TaskSpec) []netip.Addr {
	if t.ContainerSpec == nil || t.NetworkAttachmentSpec != nil {
		return nil
	}

	addrs, _ := parseFixedAddresses(t.ContainerSpec.Labels[LabelFixedAddresses])
	return addrs
}

// MissingAddress returns a fixed address that is not yet among a service's virtual IPs, or an invalid address.
func MissingAddress(s *swarm.ServiceSpec, e swarm.Endpoint) netip.Addr {
	for _, addr := range FixedAddresses(s) {
		if !HasVIP(e, addr) {
			return addr
		}
	}
	return netip.Addr{}
}

// HasVIP reports whether an address is one of an endpoint's virtual IPs.
func HasVIP(e swarm.Endpoint, addr netip.Addr) bool {
	return slices.ContainsFunc(e.VirtualIPs, func(v swarm.EndpointVirtualIP) bool {
		has, _ := ParseAddr(v.Addr)
		return has == addr
	})
}

// FixedIn returns the fixed address that takes the place of own in a network with these subnets, with the length of its
// subnet's prefix. Without one, it returns own.
func FixedIn(subnets []netip.Prefix, fixed []netip.Addr, own netip.Prefix) netip.Prefix {
	for _, addr := range fixed {
		for _, subnet := range subnets {
			if subnet.Contains(addr) && addr.Is4() == own.Addr().Is4() {
				return netip.PrefixFrom(addr, subnet.Bits())
			}
		}
	}
	return own
}

// CheckHostAddress returns an error, such as "10.0.0.1 is the gateway", if an address of a subnet has another purpose.
// gateway is "" for the default. reserved are the network's auxiliary addresses.
func CheckHostAddress(addr netip.Addr, subnet netip.Prefix, gateway string, reserved []netip.Addr) error {
	first := subnet.Masked().Addr()
	gatewayAddr, err := ParseAddr(gateway)
	if err != nil {
		gatewayAddr = first.Next()
	}

	switch {
	case addr == first:
		return fmt.Errorf("%s is the base address", addr)
	case addr == gatewayAddr:
		return fmt.Errorf("%s is the gateway", addr)
	case addr.Is4() && !subnet.Contains(addr.Next()):
		return fmt.Errorf("%s is the broadcast address", addr)
	case slices.Contains(reserved, addr):
		return fmt.Errorf("%s is an auxiliary address", addr)
	}
	return nil
}

func checkFixedAddresses(key, value string) error {
	if _, err := parseFixedAddresses(value); err != nil {
		return fmt.Errorf("%s=%q: %w", key, value, err)
	}
	return nil
}

func parseFixedAddresses(value string) (addrs []netip.Addr, _ error) {
	for _, text := range commaList(value) {
		addr, err := netip.ParseAddr(text)
		switch {
		case err != nil, addr.Zone() != "", addr.Is4In6():
			return nil, fmt.Errorf("%q is not an IP address: write one such as 172.20.0.53, or several with commas",
				text)
		case slices.Contains(addrs, addr):
			return nil, fmt.Errorf("%s is listed twice", addr)
		}
		addrs = append(addrs, addr)
	}
	return addrs, nil
}
