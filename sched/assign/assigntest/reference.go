package assigntest

import (
	"maps"
	"net/netip"
	"slices"
	"strconv"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/egress"
)

// Assign returns everything that a node must know, from one view of the store. For many nodes of one view make an
// Index.
func Assign(v state.View, nodeID string) state.Assignments { return NewIndex(v).Assign(nodeID) }

// Index is what the assignments of all nodes have in common, worked out once per view. Safe for concurrent use.
type Index struct {
	view      state.View
	ingress   string // network ID, "" if there is none
	networks  map[string]state.AssignedNetwork
	nodes     map[string]state.AssignedNode
	services  []service
	endpoints map[string][]endpoint // by network
	web       []endpoint            // those of sites
}

type service struct {
	state.AssignedService
	networks map[string]bool
}

type endpoint struct {
	state.Endpoint
	published bool // backs a port that all nodes publish
}

// NewIndex works out an index. Its cost grows with the store, not with the number of nodes asked for.
func NewIndex(v state.View) *Index {
	x := &Index{
		view:      v,
		networks:  map[string]state.AssignedNetwork{},
		nodes:     map[string]state.AssignedNode{},
		endpoints: map[string][]endpoint{},
	}
	for _, n := range v.Networks() {
		if n.IPAM == nil {
			continue
		}
		x.networks[n.ID] = network(n)
		isIngress := n.Spec.Ingress && !n.PendingDelete
		if isIngress && (x.ingress == "" || n.ID < x.ingress) {
			x.ingress = n.ID
		}
	}
	for _, n := range v.Nodes() {
		x.nodes[n.ID] = state.AssignedNode{
			ID: n.ID, Hostname: n.Description.Hostname, Mesh: n.Mesh, ControlAddr: n.ControlAddr, Down: down(n),
			Drained: n.Spec.Availability == swarm.NodeAvailabilityDrain, WebAddrs: n.Spec.Labels[state.LabelWebAddress],
		}
	}
	for _, s := range v.Services() {
		row := newService(s)
		row.Web, row.Sleep = v.AssignedWeb(s), s.AssignedSleep()
		x.services = append(x.services, row)
	}
	for _, t := range v.Tasks() {
		if e, ok := newEndpoint(v, t); ok {
			for id := range e.Addrs {
				x.endpoints[id] = append(x.endpoints[id], e)
			}
			if e.WebAddr.IsValid() {
				x.web = append(x.web, e)
			}
		}
	}
	return x
}

func network(n *state.Network) state.AssignedNetwork {
	out := state.AssignedNetwork{
		ID: n.ID, Name: n.Spec.Name, Internal: n.Spec.Internal, Ingress: n.Spec.Ingress, Attachable: n.Spec.Attachable,
		Created: n.CreatedAt,
	}
	for _, c := range n.IPAM.Configs {
		if p, err := netip.ParsePrefix(c.Subnet); err == nil {
			gateway, _ := state.ParseAddr(c.Gateway)
			out.Subnets = append(out.Subnets, p)
			out.Gateways = append(out.Gateways, gateway)
		}
	}
	if d := n.Spec.DriverConfiguration; d != nil {
		mtu, _ := strconv.Atoi(d.Options[state.OptionMTU])
		out.MTU = max(mtu, 0)
	}
	return out
}

// newService leaves out the ports of a service that is being removed; its names stay while its tasks stop.
func newService(s *state.Service) service {
	out := service{networks: map[string]bool{},
		ID: s.ID, Name: s.Spec.Name, Stack: s.Spec.Labels[state.LabelStack], Removed: s.PendingDelete,
		VIPs: map[string][]netip.Addr{}, Aliases: map[string][]string{}, PublishAt: map[string][]netip.Addr{}}
	if !s.PendingDelete {
		out.Ports = s.Endpoint.Ports
	}
	for _, p := range out.Ports {
		if at := state.PublishedAt(s.Spec.Labels, p); len(at) > 0 {
			out.PublishAt[state.PortName(p)] = at
		}
	}
	for _, vip := range s.Endpoint.VirtualIPs {
		if a, err := state.ParseAddr(vip.Addr); err == nil {
			out.VIPs[vip.NetworkID] = append(out.VIPs[vip.NetworkID], a)
			out.networks[vip.NetworkID] = true
		}
	}
	for _, a := range state.Attachments(s.Spec.TaskTemplate) {
		out.networks[a.Target] = true
		if len(a.Aliases) > 0 {
			out.Aliases[a.Target] = a.Aliases
		} else if len(s.Endpoint.VirtualIPs) == 0 {
			out.Aliases[a.Target] = []string{s.Spec.Name}
		}
	}
	return out
}

// newEndpoint returns false for a task that other nodes do not see.
func newEndpoint(v state.View, t *state.Task) (endpoint, bool) {
	n, s := v.Node(t.NodeID), v.Service(t.ServiceID)
	rank := state.Rank(t.Status.State)
	mayRun := rank >= state.Rank(swarm.TaskStateAssigned) && !state.Terminal(t.Status.State)
	if n == nil || down(n) || !mayRun {
		return endpoint{}, false
	}
	e := endpoint{
		TaskID: t.ID, ServiceID: t.ServiceID, NodeID: t.NodeID, Slot: t.Slot, Name: t.Name(),
		State: state.EndpointServing,
		Addrs: map[string][]netip.Addr{}, Aliases: map[string][]string{}}
	removed := !t.Single() && (s == nil || s.PendingDelete)
	switch {
	case t.Status.State != swarm.TaskStateRunning:
		e.State = state.EndpointUp
	case removed || state.Rank(t.DesiredState) > state.Rank(swarm.TaskStateComplete):
		e.State = state.EndpointDraining
	}
	for _, l := range t.Networks {
		for _, p := range l.Addresses {
			e.Addrs[l.NetworkID] = append(e.Addrs[l.NetworkID], p.Addr())
		}
		if t.Single() && len(l.Aliases) > 0 {
			e.Aliases[l.NetworkID] = l.Aliases
		}
	}
	hasSites := s != nil && s.Spec.Labels[state.LabelWeb] != ""
	if hasSites && len(t.Networks) > 0 && len(t.Networks[0].Addresses) > 0 {
		e.WebAddr = t.Networks[0].Addresses[0].Addr()
	}
	if s != nil {
		e.FormerPorts = s.FormerPorts[t.SpecVersion]
	}
	isReplica := !t.Hook && !t.OneOff
	if isReplica && s != nil && state.HabitPeers.In(s.Spec.Labels) {
		e.Starting = !removed && t.Status.State == swarm.TaskStateStarting && t.DesiredState == swarm.TaskStateRunning
		e.Sole = s.Mode() == state.ModeReplicated && state.RunsOnce(s)
	}
	r := v.Revision(t.ServiceID, t.SpecVersion)
	if r == nil {
		return e, true
	}
	if r.Endpoint != nil {
		e.published = slices.ContainsFunc(r.Endpoint.Ports, func(p swarm.PortConfig) bool {
			return p.PublishMode != swarm.PortConfigPublishModeHost
		})
	}
	if c := r.Spec.ContainerSpec; c == nil || c.Hostname == "" {
		e.Hostname = t.Hostname
	} else {
		var labels map[string]string
		if s != nil {
			labels = s.Spec.Labels
		}
		names := state.NewPlaceholders(t, labels, n.Description.Hostname, n.Description.Platform)
		if name, err := names.Expand(c.Hostname); err == nil {
			e.Hostname = name
		}
	}
	return e, true
}

func down(n *state.Node) bool { return n.Status.State == swarm.NodeStateDown }

// Assign returns everything that a node must know.
func (x *Index) Assign(nodeID string) state.Assignments {
	out := state.Assignments{
		Tasks:     map[string]state.AssignedTask{},
		Networks:  map[string]state.AssignedNetwork{},
		Services:  map[string]state.AssignedService{},
		Endpoints: map[string]state.Endpoint{},
		Nodes:     maps.Clone(x.nodes),
	}
	for _, s := range x.view.VolumeSets() {
		if slices.Contains(s.Nodes(), nodeID) {
			if out.VolumeSets == nil {
				out.VolumeSets = map[string]state.VolumeSet{}
			}
			out.VolumeSets[s.ID] = *s
		}
	}
	if x.ingress != "" {
		out.Networks[x.ingress] = x.networks[x.ingress]
	}
	own := map[string]bool{} // networks in which the node has tasks
	for _, t := range x.view.TasksByNode(nodeID) {
		if state.Rank(t.Status.State) < state.Rank(swarm.TaskStateAssigned) {
			continue
		}
		out.Tasks[t.ID] = x.task(t)
		if state.Terminal(t.Status.State) {
			continue
		}
		for _, l := range t.Networks {
			if n, ok := x.networks[l.NetworkID]; ok {
				out.Networks[l.NetworkID] = n
				own[l.NetworkID] = true
			}
		}
	}
	// All nodes know the ingress network, but only what has to do with published ports in it.
	for _, s := range x.services {
		published := len(s.Ports) > 0 || s.Web != nil || (s.Sleep != nil && len(s.networks) == 0)
		knows := func(id string) bool { return own[id] || (published && id == x.ingress) }
		if published || slices.ContainsFunc(slices.Collect(maps.Keys(s.networks)), knows) {
			row := s.AssignedService
			row.VIPs, row.Aliases = only(row.VIPs, knows), only(row.Aliases, knows)
			out.Services[s.ID] = row
		}
	}
	for _, e := range x.web {
		row, knows := e.Endpoint, func(id string) bool { return own[id] || id == x.ingress }
		row.Addrs = only(row.Addrs, knows)
		out.Endpoints[e.TaskID] = row
	}
	for id := range out.Networks {
		for _, e := range x.endpoints[id] {
			// In an ingress network tasks are reached only through published ports, and by their own node.
			knows := func(id string) bool {
				if e.published {
					return own[id] || id == x.ingress
				}
				return own[id] && (e.NodeID == nodeID || !x.networks[id].Ingress)
			}
			if _, done := out.Endpoints[e.TaskID]; !done && knows(id) {
				row := e.Endpoint
				row.Addrs, row.Aliases = only(row.Addrs, knows), only(row.Aliases, knows)
				out.Endpoints[e.TaskID] = row
			}
		}
	}
	return out
}

func (x *Index) task(t *state.Task) state.AssignedTask {
	a := state.AssignedTask{Task: *t}
	if s := x.view.Service(t.ServiceID); s != nil {
		a.ServiceLabels = s.Spec.Labels
		if s.Confinement.PublicOnly {
			a.ServiceLabels = egress.Confine(s.Spec.Labels)
		}
		if x.view.Cluster().HoldsTasksOn(x.view.Node(t.NodeID)) {
			a.ServiceLabels = egress.Hold(a.ServiceLabels)
		}
		a.Machine = s.Machine.For(t)
		a.Order = x.view.TaskOrder(s)
		a.CanSleep = s.SleepAfter() > 0
		a.RegistryAuth = s.RegistryAuthFor(t)
		a.FormerPorts = s.FormerPorts[t.SpecVersion]
	}
	if r := x.view.Revision(t.ServiceID, t.SpecVersion); r != nil {
		a.Spec, a.EndpointSpec = r.Spec, t.Published(r.Endpoint)
	}
	return a
}

// only returns a copy of m without the networks that the node does not know.
func only[V any](m map[string]V, knows func(network string) bool) map[string]V {
	out := maps.Clone(m)
	maps.DeleteFunc(out, func(id string, _ V) bool { return !knows(id) })
	return out
}
