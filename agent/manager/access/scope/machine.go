package scope

import (
	"net/netip"
	"slices"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/internal/pointer"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/egress"
)

// machineUses returns the extra hosts and the entries of an egress list that plainly name a node's machine. Other
// entries are free, because they open no machine until an admin has deployed them (state.MachineRule).
func (c *Checker) machineUses(s *swarm.ServiceSpec) (uses []use) {
	for _, address := range egress.HostAddresses(pointer.Value(s.TaskTemplate.ContainerSpec).Hosts) {
		if address == egress.HostGateway || c.isNode(address) {
			uses = append(uses, privilege("extra_hosts", "", "access to the node's machine at "+address, nil))
		}
	}

	list := egress.In(s.Labels)
	if list == nil || ConfinementOf(c.v, stackOf(s)).PublicOnly { // that overrules the entries
		return uses
	}
	for _, e := range list.Entries() {
		if e.Subnet.IsSingleIP() && c.isNode(e.Subnet.Addr().String()) {
			uses = append(uses, privilege("x-egress", "", "access to the node's machine at "+e.String(), nil))
		}
	}
	return uses
}

// isNode reports whether a node advertises an address, other than a loopback address.
func (c *Checker) isNode(address string) bool {
	a, err := netip.ParseAddr(address)
	if err != nil || a.IsLoopback() {
		return false
	}

	return slices.ContainsFunc(c.v.Nodes(), func(n *state.Node) bool {
		control, _ := netip.ParseAddrPort(n.ControlAddr) // a node may have none yet
		return a == control.Addr().Unmap() || a == n.Mesh.Endpoint.Addr().Unmap()
	})
}

// ApprovedHosts returns those addresses of a build's extra hosts that an admin has given to a service of its stack.
func ApprovedHosts(v state.View, stack string, hosts []string) []string {
	return slices.DeleteFunc(egress.HostAddresses(hosts), func(address string) bool {
		return !slices.ContainsFunc(v.Services(), func(s *state.Service) bool {
			if s.PendingDelete || stackOf(&s.Spec) != stack {
				return false
			}
			hosts := pointer.Value(s.Spec.TaskTemplate.ContainerSpec).Hosts
			has := slices.Contains(egress.HostAddresses(hosts), address)
			isApproved := slices.Contains(s.Machine.Approved, egress.HostEntry(address))
			return has && (isApproved || s.Machine.ClosedFrom == 0)
		})
	})
}
