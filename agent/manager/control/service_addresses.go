package control

import (
	"fmt"
	"maps"
	"net/netip"
	"slices"

	"github.com/meshswarm/meshswarm/agent/api/apierr"
	"github.com/meshswarm/meshswarm/agent/manager/validate"
	"github.com/meshswarm/meshswarm/state"
)

// checkFixedAddresses refuses the fixed addresses that a service cannot get. The service's networks must be IDs. old
// may be nil.
func (b *Backend) checkFixedAddresses(v state.View, s, old *state.Service) error {
	type family struct {
		network string
		is4     bool
	}
	seen := map[family]netip.Addr{}

	for _, addr := range state.FixedAddresses(&s.Spec) {
		n, err := networkOfAddress(v, s, addr)
		if err != nil {
			return err
		}

		key := family{n.ID, addr.Is4()}
		if first, isSecond := seen[key]; isSecond {
			return apierr.Invalid("fixed addresses %s and %s are both in network %s: keep one", first, addr,
				n.Spec.Name)
		}
		seen[key] = addr

		if isNewAddress(addr, old) {
			if err := b.checkAddressIsFree(v, s, n, addr); err != nil {
				return err
			}
		}
	}
	return nil
}

func isNewAddress(addr netip.Addr, old *state.Service) bool {
	return old == nil || !slices.Contains(state.FixedAddresses(&old.Spec), addr)
}

// networkOfAddress returns the service's network in which it can have an address. As in Docker, the user must have
// chosen the subnet, or the same files would fail on another swarm.
func networkOfAddress(v state.View, s *state.Service, addr netip.Addr) (*state.Network, error) {
	var subnets []netip.Prefix
	for _, a := range state.Attachments(s.Spec.TaskTemplate) {
		n := v.Network(a.Target)
		if n == nil || n.Spec.IPAMOptions == nil {
			continue
		}

		for _, c := range n.Spec.IPAMOptions.Configs {
			if subnet := state.SubnetOf(c); subnet.Contains(addr) {
				reserved := slices.Collect(maps.Values(n.Reserved))
				if err := state.CheckHostAddress(addr, subnet, c.Gateway, reserved); err != nil {
					return nil, apierr.Invalid("fixed address %w of network %s: choose another", err, n.Spec.Name)
				}
				return n, nil
			}
		}
		subnets = append(subnets, validate.SubnetsOf(n.Spec.IPAMOptions)...)
	}

	const newNetwork = "a network keeps its subnets, so a new subnet needs a new network (in a Compose file, " +
		"give the network another `name`)"
	if len(subnets) == 0 {
		return nil, apierr.Invalid("fixed address %s needs a network that was created with a subnet; %s", addr,
			newNetwork)
	}
	return nil, apierr.Invalid("fixed address %s is in no subnet that the service's networks were created with: "+
		"choose one in %v; %s", addr, subnets, newNetwork)
}

// checkAddressIsFree refuses an address whose present owner the scheduler cannot move, or must not move for this user.
func (b *Backend) checkAddressIsFree(v state.View, s *state.Service, n *state.Network, addr netip.Addr) error {
	stack := s.Spec.Labels[state.LabelStack]
	if b.scope != nil && n.Spec.Labels[state.LabelStack] != stack {
		return apierr.Forbidden("fixed address %s needs an admin, because network %s is not of stack %s", addr,
			n.Spec.Name, stack)
	}

	for _, other := range v.Services() {
		// deploy.Plan checks the services of a stack together, so that they can exchange their addresses.
		inSameDeploy := b.isPartOfDeploy && other.Spec.Labels[state.LabelStack] == stack
		if other.ID == s.ID || !visibleService(other) || inSameDeploy {
			continue
		}
		if slices.Contains(state.FixedAddresses(&other.Spec), addr) {
			return apierr.Invalid("fixed address %s belongs to service %w: choose another", addr, takenBy(other))
		}
	}

	if t := taskWithAddress(v, n.ID, addr); t != nil && t.Single() {
		return apierr.Invalid("fixed address %s is in use by container %s: stop that, or choose another address", addr,
			t.Name())
	}
	return nil
}

// taskWithAddress returns the task that has an address in a network, or nil.
func taskWithAddress(v state.View, network string, addr netip.Addr) *state.Task {
	if !v.Taken(network, addr) {
		return nil
	}

	isIt := func(p netip.Prefix) bool { return p.Addr() == addr }
	for _, t := range v.Tasks() {
		for _, a := range t.Networks {
			if a.NetworkID == network && !state.Terminal(t.Status.State) && slices.ContainsFunc(a.Addresses, isIt) {
				return t
			}
		}
	}
	return nil
}

// addressWarnings names the other services that have to give up an address which the service s now asks for.
func addressWarnings(v state.View, s, old *state.Service) (all []string) {
	for _, addr := range state.FixedAddresses(&s.Spec) {
		n, err := networkOfAddress(v, s, addr)
		if err != nil || !isNewAddress(addr, old) {
			continue
		}

		if t := taskWithAddress(v, n.ID, addr); t != nil && t.ServiceID != s.ID {
			all = append(all, fmt.Sprintf("service %s gets the address %s when task %s has been replaced or has ended",
				s.Spec.Name, addr, t.Name()))
		}
		for _, other := range v.Services() {
			isByChance := other.ID != s.ID && visibleService(other) && len(state.FixedAddresses(&other.Spec)) == 0
			if isByChance && state.HasVIP(other.Endpoint, addr) {
				all = append(all, fmt.Sprintf("service %s takes the address %s from service %s, which gets another "+
					"virtual IP: restart the clients that look its name up only once", s.Spec.Name, addr,
					other.Spec.Name))
			}
		}
	}
	return all
}
