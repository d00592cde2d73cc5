package reach

import (
	"net/netip"
	"slices"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/internal/ipaddr"
	"github.com/meshswarm/meshswarm/state"
)

// Address returns the address at which this computer can expect to reach a node. overSSH are the addresses at which ssh
// reaches managers. The result is zero for a node that has only a private address in some other network, because from
// here that address would lead to an unrelated machine.
func (s *Swarm) Address(n swarm.Node, overSSH []netip.Addr) netip.Addr {
	own := advertised(n)
	labelled, _ := state.ParseWebAddresses(n.Spec.Labels[state.LabelWebAddress]) // most nodes have no label
	switch {
	case slices.Contains(overSSH, own):
		return own
	case len(labelled) > 0:
		return labelled[0]
	case ipaddr.IsPublic(own), s.isInOurNetwork(own, overSSH):
		return own
	case n.ManagerStatus != nil:
		return s.mappedAddress(overSSH)
	}
	return netip.Addr{}
}

func advertised(n swarm.Node) netip.Addr {
	addr, _ := netip.ParseAddr(n.Status.Addr) // zero for a node that has never connected
	return addr
}

// isInOurNetwork reports whether a private address is in the subnet of a node that ssh reaches at its own address.
// Nodes do not report their netmasks, so this assumes the usual ones.
func (s *Swarm) isInOurNetwork(addr netip.Addr, overSSH []netip.Addr) bool {
	bits := 24
	if addr.Is6() {
		bits = 64
	}
	subnet := netip.PrefixFrom(addr, bits)
	return slices.ContainsFunc(s.Nodes, func(n swarm.Node) bool {
		return slices.Contains(overSSH, advertised(n)) && subnet.Contains(advertised(n))
	})
}

// mappedAddress returns the address that a cloud maps to the private one of the swarm's only manager. With several
// managers, nothing says which address is whose.
func (s *Swarm) mappedAddress(overSSH []netip.Addr) netip.Addr {
	managers := 0
	for _, n := range s.Nodes {
		if n.ManagerStatus != nil {
			managers++
		}
	}
	if managers != 1 || len(overSSH) != 1 {
		return netip.Addr{}
	}
	return overSSH[0]
}
