package control

import (
	"cmp"
	"maps"
	"net/netip"
	"slices"

	"github.com/meshswarm/meshswarm/agent/internal/validate"
	"github.com/meshswarm/meshswarm/internal/ownapi"
	"github.com/meshswarm/meshswarm/raft/state"
)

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

// SwarmOverlaps returns the overlaps of all networks and the mesh with the routes of all nodes.
func SwarmOverlaps(v state.View) []ownapi.Overlap {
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
) (out []ownapi.Overlap) {
	sorted := slices.SortedFunc(maps.Keys(routes), func(a, b netip.Prefix) int {
		return cmp.Or(a.Addr().Compare(b.Addr()), a.Bits()-b.Bits())
	})
	for _, n := range networks {
		for _, p := range n.Subnets {
			if i := slices.IndexFunc(sorted, p.Overlaps); i >= 0 {
				out = append(out, ownapi.Overlap{Network: n.Name, Ingress: n.Ingress, Subnet: p.String(),
					Node: routes[sorted[i]][0].Name, Route: sorted[i].String()})
			}
		}
	}
	slices.SortStableFunc(out, func(a, b ownapi.Overlap) int { return cmp.Compare(a.Network, b.Network) })
	var worst *ownapi.Overlap
	for _, route := range slices.DeleteFunc(sorted, func(p netip.Prefix) bool { return !p.Overlaps(mesh) }) {
		for _, r := range routes[route] {
			o := ownapi.Overlap{Subnet: mesh.String(), Node: r.Name, Route: route.String()}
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
