package assign

import (
	"net/netip"
	"slices"
	"strconv"

	"github.com/meshswarm/meshswarm/state"
)

// Network returns the entry of a network in the assignments of nodes. The network must have its subnets.
func Network(n *state.Network) state.AssignedNetwork {
	out := state.AssignedNetwork{
		ID:         n.ID,
		Name:       n.Spec.Name,
		Internal:   n.Spec.Internal,
		Ingress:    n.Spec.Ingress,
		Attachable: n.Spec.Attachable,
		Created:    n.CreatedAt,
	}
	for _, c := range n.IPAM.Configs {
		if p, err := netip.ParsePrefix(c.Subnet); err == nil {
			gateway, _ := state.ParseAddr(c.Gateway)
			out.Subnets = append(out.Subnets, p)
			out.Gateways = append(out.Gateways, gateway)
		}
	}
	if d := n.Spec.DriverConfiguration; d != nil {
		if mtu, err := strconv.Atoi(d.Options[state.OptionMTU]); err == nil && mtu > 0 {
			out.MTU = mtu
		}
	}
	return out
}

type networkBody state.AssignedNetwork

func (b networkBody) value(func(string) bool) any { return state.AssignedNetwork(b) }

func (b networkBody) same(other body) bool {
	o := other.(networkBody)
	return b.ID == o.ID && b.Name == o.Name && b.Internal == o.Internal && b.Ingress == o.Ingress &&
		b.Attachable == o.Attachable && b.MTU == o.MTU && b.Created.Equal(o.Created) &&
		slices.Equal(b.Subnets, o.Subnets) && slices.Equal(b.Gateways, o.Gateways)
}
