package api

import (
	"cmp"
	"fmt"
	"maps"
	"net/netip"
	"slices"

	"github.com/meshswarm/meshswarm/raft/state"
)

// Overlap is a subnet of the swarm that a node also has a route to.
type Overlap struct {
	// Network is the name of the subnet's network, and empty for the mesh.
	Network string `json:"Network,omitempty"`
	Ingress bool   `json:"Ingress,omitempty"`
	Subnet  string `json:"Subnet"`
	// Node is the name of a node that has Route.
	Node  string `json:"Node"`
	Route string `json:"Route"`
	// Hidden is, for the mesh, the address in Route that the node's tasks cannot reach; empty if there is none.
	Hidden string `json:"Hidden,omitempty"`
}

// Text says in one line what overlaps, and whom that harms.
func (o Overlap) Text() string {
	what, harm := "network "+o.Network, "its tasks cannot reach machines there"
	switch {
	case o.Ingress:
		harm = "tasks with published ports or without a network cannot reach machines there"
	case o.Network == "" && o.Hidden != "":
		what, harm = "the mesh", "tasks on that node cannot reach a machine at "+o.Hidden
	case o.Network == "":
		what, harm = "the mesh", "tasks do not see the addresses of clients from there"
	}
	return fmt.Sprintf("%s (%s) overlaps %s, to which node %s has a route: %s", what, o.Subnet, o.Route, o.Node, harm)
}

// Remedy returns a command, or a few words, that end the harm.
func (o Overlap) Remedy() string {
	switch {
	case o.Ingress:
		return "meshswarm network move-ingress"
	case o.Network == "":
		return "give such machines addresses outside of " + o.Subnet + ", or create a new swarm: the mesh cannot move"
	}
	return "meshswarm network create NEW, then for each service: meshswarm service update --network-add NEW " +
		"--network-rm " + o.Network + " SERVICE, then: meshswarm network rm " + o.Network
}

// Router is a node with a route.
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

// swarmOverlaps returns the overlaps of all networks and the mesh with the routes of all nodes.
func swarmOverlaps(v state.View) []Overlap {
	var networks []state.AssignedNetwork
	for _, n := range v.Networks() {
		if visibleNetwork(n) {
			networks = append(networks,
				state.AssignedNetwork{Name: n.Spec.Name, Ingress: n.Spec.Ingress, Subnets: subnetsOf(n.IPAM)})
		}
	}
	var mesh netip.Prefix
	if c := v.Cluster(); c != nil {
		mesh = c.MeshSubnet
	}
	return Overlaps(networks, mesh, routesOf(v))
}

// Overlaps returns one Overlap for each subnet of the networks and the mesh that a route overlaps, ordered by network.
func Overlaps(networks []state.AssignedNetwork, mesh netip.Prefix, routes map[netip.Prefix][]Router) (out []Overlap) {
	sorted := slices.SortedFunc(maps.Keys(routes), func(a, b netip.Prefix) int {
		return cmp.Or(a.Addr().Compare(b.Addr()), a.Bits()-b.Bits())
	})
	for _, n := range networks {
		for _, p := range n.Subnets {
			if i := slices.IndexFunc(sorted, p.Overlaps); i >= 0 {
				out = append(out, Overlap{Network: n.Name, Ingress: n.Ingress, Subnet: p.String(),
					Node: routes[sorted[i]][0].Name, Route: sorted[i].String()})
			}
		}
	}
	slices.SortStableFunc(out, func(a, b Overlap) int { return cmp.Compare(a.Network, b.Network) })
	var worst *Overlap
	for _, route := range slices.DeleteFunc(sorted, func(p netip.Prefix) bool { return !p.Overlaps(mesh) }) {
		for _, r := range routes[route] {
			o := Overlap{Subnet: mesh.String(), Node: r.Name, Route: route.String()}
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
