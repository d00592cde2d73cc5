package compose

import (
	"net/netip"
	"slices"
	"strconv"

	"github.com/docker/docker/api/types/network"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
)

// defaultRoom is how many virtual IPs and tasks fit into a /24, which is the default size of a network.
const defaultRoom = 253

// sizeNetworks asks for a larger subnet for each network whose services would outgrow the default one.
func (l *load) sizeNetworks() {
	for _, n := range l.stack.Networks {
		_, given := n.Options.Labels[state.LabelAddresses]
		if n.External || given || hasSubnet(n.Options.IPAM) {
			continue
		}
		needed := 0
		for _, s := range l.stack.Services {
			attached := func(a swarm.NetworkAttachmentConfig) bool { return a.Target == n.Name }
			if slices.ContainsFunc(s.Spec.TaskTemplate.Networks, attached) {
				virtual, tasks := state.AddressesOf(&s.Spec)
				needed += virtual + 2*tasks // in a start-first update, each task may have its successor beside it
			}
		}
		if withGrowth := needed + needed/2; withGrowth > defaultRoom {
			n.Options.Labels[state.LabelAddresses] = strconv.Itoa(withGrowth)
		}
	}
}

// hasSubnet reports whether the files give a network an IPv4 subnet.
func hasSubnet(ipam *network.IPAM) bool {
	return ipam != nil && slices.ContainsFunc(ipam.Config, func(c network.IPAMConfig) bool {
		subnet, err := netip.ParsePrefix(c.Subnet)
		return err == nil && subnet.Addr().Is4()
	})
}
