package control

import (
	"cmp"
	"fmt"
	"maps"
	"net/netip"
	"slices"

	"github.com/docker/docker/api/types/network"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/api/apierr"
	"github.com/meshswarm/meshswarm/agent/manager/validate"
	"github.com/meshswarm/meshswarm/state"
)

// withIngressSubnet returns the ingress network with a new IPv4 subnet in front of its present ones, and the ops that
// store it. An empty subnet means any free one. There are no ops if the network already uses that subnet, or if it is
// already moving and subnet is empty.
func withIngressSubnet(v state.View, old *state.Network, subnet string) (*state.Network, []state.Op, error) {
	var ops []state.Op
	has := validate.SubnetsOf(old.IPAM)
	if subnet == "" {
		if slices.ContainsFunc(has, old.Leaves) {
			return old, nil, nil
		}
		p, pool, err := freeIngressSubnet(v)
		if err != nil {
			return nil, nil, err
		}
		subnet, ops = p.String(), pool
	}
	config, is6, err := validate.IPAMConfig(network.IPAMConfig{Subnet: subnet})
	p := state.SubnetOf(config)
	switch {
	case err != nil:
		return nil, nil, err
	case is6:
		return nil, nil, apierr.Invalid("%s is not an IPv4 subnet", subnet)
	case slices.Contains(has, p) && !old.Leaves(p):
		return old, nil, nil
	}
	for route, nodes := range routesOf(v) {
		if route.Overlaps(p) {
			return nil, nil, apierr.Conflict("%s overlaps %s, a route of node %s, which tasks could not reach any "+
				"more: choose another subnet, or leave out --subnet", p, route, nodes[0].Name)
		}
	}
	config.Gateway = p.Addr().Next().String()
	n := old.Clone()
	n.Spec.IPAMOptions = &swarm.IPAMOptions{Driver: n.IPAM.Driver, Configs: []swarm.IPAMConfig{config}}
	if _, err := checkOverlap(v, n.Spec); err != nil {
		return nil, nil, err
	}
	for _, other := range v.Networks() {
		if other.PendingDelete && slices.ContainsFunc(validate.SubnetsOf(other.IPAM), p.Overlaps) {
			return nil, nil, apierr.Conflict("%s is still used by tasks of the removed network %s", p, other.Spec.Name)
		}
	}
	for _, c := range n.IPAM.Configs {
		if state.SubnetOf(c).Addr().Is6() {
			n.Spec.IPAMOptions.Configs = append(n.Spec.IPAMOptions.Configs, c)
		}
	}
	n.IPAM.Configs = slices.Insert(n.IPAM.Configs, 0, config)
	return n, append(ops, specUpdateOp(n)), nil
}

// freeIngressSubnet returns a subnet that overlaps no network and no node's routes. If the swarm has Docker's default
// address pool, the ops replace the pool: otherwise the next new network would get the subnet that ingress leaves.
func freeIngressSubnet(v state.View) (netip.Prefix, []state.Op, error) {
	c := v.Cluster()
	var routes []netip.Prefix
	for route := range routesOf(v) {
		routes = append(routes, route)
	}
	taken := slices.Clone(routes)
	for _, n := range v.Networks() {
		taken = slices.Concat(taken, validate.SubnetsOf(n.IPAM), validate.SubnetsOf(n.Spec.IPAMOptions))
	}
	var ops []state.Op
	if slices.Equal(c.DefaultAddrPool, []netip.Prefix{state.SwarmPool}) && c.SubnetSize >= 20 {
		c = c.Clone()
		c.DefaultAddrPool[0] = state.DefaultPool(routes)
		ops = append(ops, updateOp(c))
	}
	for _, pools := range [][]netip.Prefix{c.DefaultAddrPool, nil} {
		if p, ok := state.IngressSubnet(pools, taken); ok {
			return p, ops, nil
		}
	}
	return netip.Prefix{}, nil, apierr.Conflict("networks and the nodes' routes leave no usual subnet free: name one " +
		"with --subnet")
}

// maxMovesAtOnce bounds the services that one request changes, and so the size of its batch. The next request continues
// with the rest.
const maxMovesAtOnce = 20

func inUpdateState(s *state.Service, states ...swarm.UpdateState) bool {
	return s.UpdateStatus != nil && slices.Contains(states, s.UpdateStatus.State)
}

// moveIngress starts or continues moving the ingress network to another subnet, and reports what is left to move.
func (r request) moveIngress() (any, error) {
	var move api.IngressMove
	err := r.transaction(func(_ Cluster, v state.View) ([]state.Op, error) {
		old := ingressNetwork(v)
		if old == nil || old.IPAM == nil {
			return nil, apierr.NotFound("there is no ingress network with a subnet: create one with --ingress")
		}
		n, ops, err := withIngressSubnet(v, old, r.URL.Query().Get("subnet"))
		if err != nil {
			return nil, err
		}
		move = api.IngressMove{}
		for _, p := range validate.SubnetsOf(n.IPAM) {
			if n.Leaves(p) {
				move.Leaving = append(move.Leaving, p.String())
			} else if p.Addr().Is4() {
				move.Subnet = p.String()
			}
		}
		return append(ops, r.replaceLeaving(v, n, &move)...), nil
	})
	return move, err
}

// replaceLeaving returns the ops that replace the tasks in the subnets which n leaves, as a rebalance does: by the
// rules of each service's updates, and without a new spec. It notes the services in move.
func (r request) replaceLeaving(v state.View, n *state.Network, move *api.IngressMove) (ops []state.Op) {
	note := func(list *[]string, text string) {
		if !slices.Contains(*list, text) {
			*list = append(*list, text)
		}
	}
	replace := map[string][]string{} // task IDs by service
	for _, t := range v.Tasks() {
		if state.Terminal(t.Status.State) || !slices.ContainsFunc(t.Networks, func(a state.Attachment) bool {
			return a.NetworkID == n.ID && len(a.Addresses) > 0 && n.Leaves(a.Addresses[0].Masked())
		}) {
			continue
		}
		s, node := v.Service(t.ServiceID), v.Node(t.NodeID)
		switch {
		case node != nil && node.Status.State == swarm.NodeStateDown:
			note(&move.Staying, fmt.Sprintf("node %s is down: start it, or remove it", node.Name()))
		case s == nil || s.JobStatus != nil || t.Hook:
			note(&move.Staying, t.Name()+" is not restarted: wait for its end, or stop it")
		case inUpdateState(s, swarm.UpdateStatePaused, swarm.UpdateStateRollbackPaused):
			note(&move.Staying, fmt.Sprintf("the last update of service %s is paused (%s): update it again or roll "+
				"it back", s.Spec.Name, s.UpdateStatus.Message))
		default:
			note(&move.Moving, s.Spec.Name)
			busy := s.Rebalance != nil || inUpdateState(s, swarm.UpdateStateUpdating, swarm.UpdateStateRollbackStarted)
			if !busy && state.Rank(t.DesiredState) <= state.Rank(swarm.TaskStateRunning) {
				replace[s.ID] = append(replace[s.ID], t.ID)
			}
		}
	}
	for id, tasks := range replace {
		s := v.Service(id).Clone()
		s.Rebalance = &state.Rebalance{Requested: r.Now(), Tasks: tasks}
		ops = append(ops, updateOp(s))
		if len(ops) == maxMovesAtOnce {
			break
		}
	}
	return ops
}

// Router is a node whose machine has a route to some subnet.
type Router struct {
	Name string
	// Mesh is its own address in the mesh.
	Mesh netip.Addr
}

// routesOf returns the routes of all nodes, each with the nodes that have it.
func routesOf(v state.View) map[netip.Prefix][]Router {
	routes := map[netip.Prefix][]Router{}
	for _, n := range v.Nodes() {
		for _, p := range n.HostPrefixes {
			if state.IsNarrowRoute(p) {
				routes[p] = append(routes[p], Router{n.Name(), n.Mesh.Addr})
			}
		}
	}
	return routes
}

// SwarmOverlaps returns the overlaps of all networks and the mesh with the routes of all nodes.
func SwarmOverlaps(v state.View) []api.Overlap {
	var networks []state.AssignedNetwork
	for _, n := range v.Networks() {
		if visibleNetwork(n) {
			networks = append(networks,
				state.AssignedNetwork{Name: n.Spec.Name, Ingress: n.Spec.Ingress, Subnets: validate.SubnetsOf(n.IPAM)})
		}
	}
	var mesh netip.Prefix
	if c := v.Cluster(); c != nil {
		mesh = c.MeshSubnet
	}
	return Overlaps(networks, mesh, routesOf(v))
}

// Overlaps returns one Overlap for each subnet of the networks and the mesh that a route overlaps, ordered by network.
func Overlaps(
	networks []state.AssignedNetwork, mesh netip.Prefix, routes map[netip.Prefix][]Router,
) (out []api.Overlap) {
	sorted := slices.SortedFunc(maps.Keys(routes), func(a, b netip.Prefix) int {
		return cmp.Or(a.Addr().Compare(b.Addr()), a.Bits()-b.Bits())
	})
	for _, n := range networks {
		for _, p := range n.Subnets {
			if i := slices.IndexFunc(sorted, p.Overlaps); i >= 0 {
				out = append(out, api.Overlap{Network: n.Name, Ingress: n.Ingress, Subnet: p.String(),
					Node: routes[sorted[i]][0].Name, Route: sorted[i].String()})
			}
		}
	}
	slices.SortStableFunc(out, func(a, b api.Overlap) int { return cmp.Compare(a.Network, b.Network) })
	var worst *api.Overlap
	for _, route := range slices.DeleteFunc(sorted, func(p netip.Prefix) bool { return !p.Overlaps(mesh) }) {
		for _, r := range routes[route] {
			o := api.Overlap{Subnet: mesh.String(), Node: r.Name, Route: route.String()}
			if route.Contains(r.Mesh) {
				o.Hidden = r.Mesh.String()
				return append(out, o)
			}
			worst = cmp.Or(worst, &o)
		}
	}
	if worst != nil {
		out = append(out, *worst)
	}
	return out
}
