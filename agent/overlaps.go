package agent

import (
	"maps"
	"net/netip"
	"slices"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/internal/ownapi"
)

// overlaps returns the subnets that this node knows, and that its machine also has routes to. It knows the mesh, the
// ingress network, and the networks of its tasks.
func (d *daemon) overlaps() []ownapi.Overlap {
	prefixes, _ := hostPrefixes() // the facts log an error
	st := d.Status()
	v := view{Assignments: d.Assignments(), self: st.NodeID}
	routes := map[netip.Prefix][]api.Router{}
	for _, p := range prefixes {
		routes[p] = []api.Router{{Name: st.Hostname, Mesh: v.meshAddr(v.self)}}
	}
	return api.Overlaps(slices.Collect(maps.Values(v.Networks)), v.meshSubnet(), routes)
}
