package assign

import (
	"maps"
	"net/netip"
	"reflect"
	"slices"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/portrange"
)

type serviceBody struct {
	state.AssignedService
	networks  []string
	published bool // all nodes need it, as for a port that they publish, or for sites
}

// newServiceBody returns nil for a service that no node needs. A removed service keeps its names while its tasks stop,
// because other tasks that are being stopped may still need them. Its published ports are free immediately.
func newServiceBody(v source, s *state.Service) *serviceBody {
	if s == nil {
		return nil
	}
	b := &serviceBody{
		ID: s.ID, Name: s.Spec.Name, Stack: s.Spec.Labels[state.LabelStack], Removed: s.PendingDelete}
	var ports []swarm.PortConfig
	if !s.PendingDelete {
		ports = s.Endpoint.Ports
	}
	b.Ports = portrange.Pack(ports)
	b.Web = v.AssignedWeb(s)
	b.Sleep = s.AssignedSleep()
	b.published = len(b.Ports) > 0 || b.Web != nil
	for _, p := range ports {
		if at := state.PublishedAt(s.Spec.Labels, p); len(at) > 0 {
			if b.PublishAt == nil {
				b.PublishAt = map[string][]netip.Addr{}
			}
			b.PublishAt[state.PortName(p)] = at
		}
	}
	for _, vip := range s.Endpoint.VirtualIPs {
		if a, err := state.ParseAddr(vip.Addr); err == nil {
			if b.VIPs == nil {
				b.VIPs = map[string][]netip.Addr{}
			}
			b.VIPs[vip.NetworkID] = append(b.VIPs[vip.NetworkID], a)
			b.addNetwork(vip.NetworkID)
		}
	}
	for _, a := range state.Attachments(s.Spec.TaskTemplate) {
		b.addNetwork(a.Target)
		if len(a.Aliases) == 0 && len(s.Endpoint.VirtualIPs) == 0 {
			a.Aliases = []string{s.Spec.Name} // nothing else tells a node that the network has the name
		}
		if s.Spec.Labels[state.LabelAliases] != "" {
			a.Aliases = slices.Concat(a.Aliases, state.StackAliases(&s.Spec, v.Network(a.Target)))
		}
		if len(a.Aliases) > 0 {
			if b.Aliases == nil {
				b.Aliases = map[string][]string{}
			}
			b.Aliases[a.Target] = a.Aliases
		}
	}
	if b.Sleep != nil && len(b.networks) == 0 { // the nodes of its tasks count commands in them
		b.published = true
	}
	return b
}

func (b *serviceBody) addNetwork(id string) {
	if !slices.Contains(b.networks, id) {
		b.networks = append(b.networks, id)
	}
}

func (b *serviceBody) value(knows func(string) bool) any {
	s := b.AssignedService
	s.VIPs, s.Aliases = only(s.VIPs, knows), only(s.Aliases, knows)
	return s
}

func (b *serviceBody) same(other body) bool {
	o := other.(*serviceBody)
	return b.ID == o.ID && b.Name == o.Name && b.Stack == o.Stack && b.Removed == o.Removed &&
		slices.Equal(b.Ports, o.Ports) && maps.EqualFunc(b.PublishAt, o.PublishAt, slices.Equal) &&
		maps.EqualFunc(b.VIPs, o.VIPs, slices.Equal) && maps.EqualFunc(b.Aliases, o.Aliases, slices.Equal) &&
		slices.Equal(b.networks, o.networks) && b.published == o.published && reflect.DeepEqual(b.Web, o.Web) &&
		reflect.DeepEqual(b.Sleep, o.Sleep)
}

// share returns the service's entry for one network.
func (b *serviceBody) share(network string) sharedService {
	return sharedService{
		ID:        b.ID,
		Name:      b.Name,
		Stack:     b.Stack,
		Removed:   b.Removed,
		Ports:     b.Ports,
		PublishAt: b.PublishAt,
		Web:       b.Web,
		Sleep:     b.Sleep,
		VIPs:      b.VIPs[network],
		Aliases:   b.Aliases[network],
	}
}
