package control

import (
	"cmp"
	"net/netip"
	"sort"

	"github.com/docker/docker/api/types/filters"
	"github.com/docker/docker/api/types/network"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/api/apierr"
	"github.com/meshswarm/meshswarm/agent/manager/validate"
	"github.com/meshswarm/meshswarm/state"
)

// Networks returns the swarm's networks that this node knows: all on a manager; on a worker, those that it carries.
func (b *Backend) Networks() []network.Inspect {
	var out []network.Inspect
	if c, ok := b.Node.Cluster(); ok {
		v := b.visible(c.Store().View())
		for _, n := range v.Networks() {
			if visibleNetwork(n) {
				out = append(out, toNetworkInspect(n))
			}
		}
		return out
	}
	for _, n := range b.Node.Assignments().Networks {
		out = append(out, AssignedToNetworkInspect(n))
	}
	sort.Slice(out, func(i, j int) bool { return out[i].ID < out[j].ID })
	return out
}

// Network finds one of the swarm's networks, with its tasks on all nodes.
func (b *Backend) Network(term string, verbose bool) (n network.Inspect, found bool, err error) {
	if c, ok := b.Node.Cluster(); ok {
		v := b.visible(c.Store().View())
		sn, err := findNetwork(v, term)
		if err != nil {
			return n, false, ignoreNotFound(err)
		}
		n = toNetworkInspect(sn)
		endpointsOf(v, sn).show(&n, verbose)
		return n, true, nil
	}
	for _, cand := range b.Networks() {
		if cand.ID == term || cand.Name == term {
			assignedEndpoints(b.Node.Assignments(), cand.ID).show(&cand, verbose)
			return cand, true, nil
		}
	}
	return n, false, nil
}

// toNetworkInspect returns a network as Docker shows it.
func toNetworkInspect(n *state.Network) network.Inspect {
	out := network.Inspect{
		Name: n.Spec.Name, ID: n.ID, Created: n.CreatedAt, Scope: validate.ScopeSwarm, Driver: validate.Overlay,
		EnableIPv4: true, EnableIPv6: n.Spec.IPv6Enabled,
		Internal: n.Spec.Internal, Attachable: n.Spec.Attachable, Ingress: n.Spec.Ingress,
		Labels:     validate.Labels(n.Spec.Labels),
		Options:    map[string]string{},
		Containers: map[string]network.EndpointResource{},
		IPAM:       network.IPAM{Driver: validate.IPAMDriver, Config: []network.IPAMConfig{}},
	}
	if d := n.Spec.DriverConfiguration; d != nil && d.Options != nil {
		out.Options = d.Options
	}
	ipam := cmp.Or(n.IPAM, n.Spec.IPAMOptions)
	if ipam != nil {
		out.IPAM.Options = ipam.Driver.Options
		for _, c := range ipam.Configs {
			shown := network.IPAMConfig{Subnet: c.Subnet, IPRange: c.Range, Gateway: c.Gateway}
			for name, a := range n.Reserved {
				if p, err := netip.ParsePrefix(c.Subnet); err == nil && p.Contains(a) {
					if shown.AuxAddress == nil {
						shown.AuxAddress = map[string]string{}
					}
					shown.AuxAddress[name] = a.String()
				}
			}
			out.IPAM.Config = append(out.IPAM.Config, shown)
		}
	}
	return out
}

// AssignedToNetworkInspect returns a network of a node's assignments as Docker shows it.
func AssignedToNetworkInspect(n state.AssignedNetwork) network.Inspect {
	out := network.Inspect{
		Name: n.Name, ID: n.ID, Created: n.Created, Scope: validate.ScopeSwarm, Driver: validate.Overlay,
		EnableIPv4: true,
		Internal:   n.Internal, Ingress: n.Ingress, Attachable: n.Attachable,
		Labels: map[string]string{}, Options: map[string]string{},
		IPAM: network.IPAM{Driver: validate.IPAMDriver, Config: []network.IPAMConfig{}},
	}
	for i, p := range n.Subnets {
		c := network.IPAMConfig{Subnet: p.String()}
		if i < len(n.Gateways) {
			c.Gateway = n.Gateways[i].String()
		}
		out.EnableIPv6 = out.EnableIPv6 || p.Addr().Is6()
		out.IPAM.Config = append(out.IPAM.Config, c)
	}
	return out
}

// FilterNetworks applies Docker's filters of the network list. used returns the IDs of the networks that are in use.
func FilterNetworks(in []network.Inspect, f filters.Args, used func() map[string]bool) ([]network.Inspect, error) {
	dangling, err := f.GetBoolOrDefault("dangling", true)
	if err != nil {
		return nil, err
	}
	inUse := map[string]bool{}
	if f.Contains("dangling") {
		inUse = used()
	}
	builtin := false
	for _, t := range f.Get("type") {
		switch t {
		case "custom":
		case "builtin":
			builtin = true
		default:
			return nil, apierr.Invalid("invalid filter: 'type'='%s'", t)
		}
	}
	if builtin && len(f.Get("type")) == 1 {
		return nil, nil
	}
	var out []network.Inspect
	for _, n := range in {
		if f.Contains("dangling") && inUse[n.ID] == dangling {
			continue
		}
		matchesKind := f.ExactMatch("driver", n.Driver) && f.ExactMatch("scope", n.Scope)
		matchesName := f.Match("name", n.Name) && f.Match("id", n.ID)
		if matchesKind && matchesName && f.MatchKVList("label", n.Labels) {
			out = append(out, n)
		}
	}
	return out, nil
}

func toSwarmNetwork(n *state.Network) swarm.Network {
	out := swarm.Network{ID: n.ID, Meta: n.Meta, Spec: n.Spec, IPAMOptions: n.IPAM}
	out.Spec.Labels = validate.Labels(n.Spec.Labels)
	if n.Spec.DriverConfiguration != nil {
		out.DriverState = *n.Spec.DriverConfiguration
	}
	return out
}

// predefined is Docker's label for networks that every node has for itself, where the API lists them as networks of the
// swarm.
var predefined = map[string]string{"com.docker.swarm.predefined": "true"}

// OwnNetwork returns a node's own network in the form of a swarm network: the docker command looks up the networks of a
// service among these.
func OwnNetwork(name string) network.Inspect {
	return network.Inspect{
		Name:       name,
		ID:         name,
		Scope:      validate.ScopeSwarm,
		Driver:     name,
		EnableIPv4: true,
		Labels:     predefined,
		Options:    map[string]string{},
		IPAM: network.IPAM{
			Driver: validate.IPAMDriver,
			Config: []network.IPAMConfig{},
		},
		Containers: map[string]network.EndpointResource{},
	}
}
