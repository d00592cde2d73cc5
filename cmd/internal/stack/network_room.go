package stack

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"

	"github.com/docker/docker/api/types/network"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/cmd/compose"
	"github.com/meshswarm/meshswarm/internal/pointer"
	"github.com/meshswarm/meshswarm/state"
)

// checkNetworkRoom refuses a deploy whose services would not fit into a network that exists, or whose subnet is in the
// files. It only warns if the deploy makes things no worse. The services must have their final numbers of replicas.
func (plan *stackPlan) checkNetworkRoom(context.Context) error {
	var errs []error
	for _, n := range plan.stack.Networks {
		ipam := pointer.Value(n.Options.IPAM)
		have, exists := plan.have.networks[n.Name]
		if exists {
			ipam = have.IPAM
		}
		room, known := roomIn(ipam)
		before, after := plan.addressesIn(n.Name)
		if !known || after < room {
			continue
		}
		text := fmt.Sprintf("network %s has room for %d addresses, and its services need %d, one for each service "+
			"and task", n.Name, room, after)
		switch remedy := largerNetwork(n, exists); {
		case after == room:
			plan.p.Warn([]string{"warning: " + text + ", so a start-first update finds none: " + remedy})
		case after <= before:
			plan.p.Warn([]string{"warning: " + text + ": " + remedy})
		default:
			errs = append(errs, errors.New(text+": "+remedy))
		}
	}
	if len(errs) > 0 {
		errs = append(errs, errors.New("nothing was changed"))
	}
	return errors.Join(errs...)
}

// largerNetwork tells the user how to get more addresses. The subnet of an existing network cannot change.
func largerNetwork(n compose.Network, exists bool) string {
	_, ownSubnet := roomIn(pointer.Value(n.Options.IPAM))
	switch {
	case n.External:
		return "use another network, from `meshswarm network create --subnet SUBNET NAME`"
	case !exists:
		return "give it a larger subnet, or none, so that it is sized for the stack"
	case ownSubnet:
		return "give it another `name` and a larger subnet under the top-level networks, which moves the services " +
			"to a new network"
	}
	return fmt.Sprintf("write `networks: {%s: {name: %s-2}}` at the top level, which moves the services to a new "+
		"network that is sized for the stack", n.Key, n.Name)
}

// addressesIn returns how many addresses all services of the swarm take in a network, before and after the deploy.
func (plan *stackPlan) addressesIn(name string) (before, after int) {
	attaches := func(a swarm.NetworkAttachmentConfig) bool {
		return cmp.Or(plan.have.names[a.Target], a.Target) == name
	}
	count := func(spec *swarm.ServiceSpec) int {
		if !slices.ContainsFunc(spec.TaskTemplate.Networks, attaches) {
			return 0
		}
		virtual, tasks := state.AddressesOf(spec)
		return virtual + tasks
	}
	inFiles := map[string]bool{}
	for _, s := range plan.stack.Services {
		inFiles[s.Spec.Name] = true
		after += count(&s.Spec)
	}
	for _, s := range plan.have.all {
		taken := count(&s.Spec)
		before += taken
		if !inFiles[s.Spec.Name] && !plan.removes(s.Spec.Name) {
			after += taken
		}
	}
	return before, after
}

// roomIn returns how many virtual IPs and tasks fit into a network's IPv4 subnets, and whether it has any.
func roomIn(ipam network.IPAM) (room int, known bool) {
	for _, c := range ipam.Config {
		subnet, err := netip.ParsePrefix(c.Subnet)
		if err != nil || !subnet.Addr().Is4() || subnet.Bits() < 8 { // the managers refuse larger ones
			continue
		}
		subnet = subnet.Masked()
		usable := subnet
		if r, err := netip.ParsePrefix(c.IPRange); err == nil && r.Bits() > subnet.Bits() {
			usable = r
		}
		known = true
		room += 1 << (32 - usable.Bits())
		reserved := map[netip.Addr]bool{subnet.Addr(): true, broadcast(subnet): true}
		gateway, _ := netip.ParseAddr(c.Gateway)
		reserved[cmp.Or(gateway, subnet.Addr().Next())] = true
		for _, text := range c.AuxAddress {
			addr, _ := netip.ParseAddr(text)
			reserved[addr] = true
		}
		for addr := range reserved {
			if usable.Contains(addr) {
				room--
			}
		}
	}
	return room, known
}

// broadcast returns the last address of an IPv4 subnet.
func broadcast(subnet netip.Prefix) netip.Addr {
	addr := subnet.Addr().As4()
	for bit := subnet.Bits(); bit < 32; bit++ {
		addr[bit/8] |= 0x80 >> (bit % 8)
	}
	return netip.AddrFrom4(addr)
}
