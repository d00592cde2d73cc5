package agent

import (
	"maps"
	"net/netip"
	"slices"

	"github.com/meshswarm/meshswarm/agent/internal/control"
	"github.com/meshswarm/meshswarm/agent/internal/dataplane"
	"github.com/meshswarm/meshswarm/agent/internal/host"
	"github.com/meshswarm/meshswarm/internal/ownapi"
)

// overlaps returns the subnets that this node knows, and that its machine also has routes to. It knows the mesh, the
// ingress network, and the networks of its tasks.
func (d *daemon) overlaps() []ownapi.Overlap {
	prefixes, _ := host.Prefixes() // the facts log an error
	st := d.Status()
	a := d.Assignments()
	own := a.Nodes[st.NodeID].Mesh.Addr
	routes := map[netip.Prefix][]control.Router{}
	for _, p := range prefixes {
		routes[p] = []control.Router{{Name: st.Hostname, Mesh: own}}
	}
	return control.Overlaps(slices.Collect(maps.Values(a.Networks)), dataplane.MeshSubnet(own), routes)
}
