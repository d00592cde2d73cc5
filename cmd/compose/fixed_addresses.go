package compose

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"

	"github.com/meshswarm/meshswarm/state"
)

// addFixedAddresses sets the label with a service's ipv4_address and ipv6_address in all its networks.
func (l *load) addFixedAddresses(name string, s *types.ServiceConfig, labels map[string]string) {
	var addrs []string
	for _, network := range networksOf(s) {
		c := s.Networks[network]
		if c == nil {
			continue
		}

		for _, a := range []struct {
			key, text string
			bits      int
		}{{"ipv4_address", c.Ipv4Address, 32}, {"ipv6_address", c.Ipv6Address, 128}} {
			if a.text == "" {
				continue
			}

			addr, err := l.fixedAddress(network, a.text, a.bits)
			if err != nil {
				l.errorAbout([]string{"services", name, "networks", network, a.key}, "%s: %w", a.key, err)
				continue
			}
			addrs = append(addrs, addr.String())
		}
	}

	if len(addrs) > 0 {
		labels[state.LabelFixedAddresses] = strings.Join(addrs, ",")
	}
}

// fixedAddress parses an address of so many bits, and checks it against the network and the services so far. The
// managers know the subnets of an external network.
func (l *load) fixedAddress(network, text string, bits int) (netip.Addr, error) {
	addr, err := netip.ParseAddr(text)
	if err != nil || addr.BitLen() != bits {
		return addr, fmt.Errorf("%q is not an %s address", text, map[int]string{32: "IPv4", 128: "IPv6"}[bits])
	}

	for _, other := range l.stack.Services {
		if slices.Contains(state.FixedAddresses(&other.Spec), addr) {
			return addr, fmt.Errorf("service %s has %s, too: choose another address", other.Key, addr)
		}
	}

	n := l.project.Networks[network]
	if n.External {
		return addr, nil
	}
	return addr, checkInSubnets(addr, network, n.Ipam.Config)
}

func checkInSubnets(addr netip.Addr, network string, pools []*types.IPAMPool) error {
	var subnets []string
	for _, pool := range pools {
		subnet, err := netip.ParsePrefix(pool.Subnet)
		if err != nil || subnet.Addr().Is4() != addr.Is4() {
			continue
		}
		if !subnet.Contains(addr) {
			subnets = append(subnets, pool.Subnet)
			continue
		}

		var reserved []netip.Addr
		for _, text := range pool.AuxiliaryAddresses {
			auxiliary, _ := netip.ParseAddr(text) // the network's own check reports an error
			reserved = append(reserved, auxiliary)
		}
		if err := state.CheckHostAddress(addr, subnet, pool.Gateway, reserved); err != nil {
			return fmt.Errorf("%w of network %s: choose another", err, network)
		}
		return nil
	}

	if len(subnets) == 0 {
		return fmt.Errorf("network %s has no subnet for %s: write one under its ipam.config, or leave out the address",
			network, addr)
	}
	return fmt.Errorf("%s is outside network %s: choose an address in %s", addr, network, strings.Join(subnets, " or "))
}

// checkNameServers warns of an address in dns that lies in one of the service's own networks, where no service of the
// files has it. It is no error, because another stack may share the network.
func (l *load) checkNameServers(name string, s *types.ServiceConfig) {
	for _, server := range s.DNS {
		addr, err := netip.ParseAddr(server)
		if err != nil {
			continue
		}

		for _, network := range networksOf(s) {
			if l.isUnassigned(addr, network) {
				l.caution([]string{"services", name, "dns"}, "no service has the address %s in network %s, so outside "+
					"names will not resolve: give the name server that fixed address, or correct dns", addr, network)
			}
		}
	}
}

// isUnassigned reports whether a service could have an address in a network, and none in the files has.
func (l *load) isUnassigned(addr netip.Addr, network string) bool {
	if checkInSubnets(addr, network, l.project.Networks[network].Ipam.Config) != nil {
		return false
	}

	isAddr := func(text string) bool {
		fixed, err := netip.ParseAddr(text)
		return err == nil && fixed == addr
	}
	for _, s := range l.project.AllServices() {
		if c := s.Networks[network]; c != nil && (isAddr(c.Ipv4Address) || isAddr(c.Ipv6Address)) {
			return false
		}
	}
	return true
}
