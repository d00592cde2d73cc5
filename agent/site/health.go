package site

import (
	"maps"
	"net/http"
	"net/netip"
	"slices"

	"github.com/meshswarm/meshswarm/state"
)

// healthPath is where load balancers ask, on any host, whether the node can serve.
const healthPath = "/.well-known/meshswarm/health"

// needs is what a node must reach to serve some sites.
type needs struct {
	keys bool
	// nodes are those with serving tasks, each once. The zero address is this one.
	nodes []netip.Addr
}

// needsOf returns what the sites of each host need, and under "" what all of them need.
func needsOf(a state.Assignments, self string, hosts map[string][]*site) map[string]needs {
	serving := map[string]map[netip.Addr]bool{} // nodes by service
	for _, e := range a.Endpoints {
		if !isRoutable(&a, self, e) || e.State != state.EndpointServing {
			continue
		}
		var node netip.Addr
		if e.NodeID != self {
			node = a.Nodes[e.NodeID].Mesh.Addr
		}
		if serving[e.ServiceID] == nil {
			serving[e.ServiceID] = map[netip.Addr]bool{}
		}
		serving[e.ServiceID][node] = true
	}
	var others []netip.Addr
	for id, n := range a.Nodes {
		if id != self && n.Mesh.Addr.IsValid() {
			others = append(others, n.Mesh.Addr)
		}
	}
	of := func(sites []*site) (n needs) {
		nodes := map[netip.Addr]bool{}
		for _, s := range sites {
			n.keys = n.keys || !s.HTTP
			if s.Port != 0 {
				maps.Copy(nodes, serving[s.service])
			} else if len(sites) == 1 {
				nodes[netip.Addr{}] = true // a redirect needs no task
			}
		}
		// Without tasks the service is at fault, unless this node has lost them together with all other nodes.
		n.nodes = slices.Collect(maps.Keys(nodes))
		if n.nodes == nil {
			n.nodes = others
		}
		return n
	}
	all := make(map[string]needs, len(hosts))
	for host, sites := range hosts {
		all[host] = of(sites)
	}
	if len(hosts) > 0 {
		all[""] = of(slices.Concat(slices.Collect(maps.Values(hosts))...))
	}
	return all
}

// canServe reports whether this node can serve the sites of a host, which may be "*.NAME". For "" or a host without a
// site, one site is enough. It needs the keys or a node that has them, and a path to a task. It needs no leader, and
// the tasks need not work: no other node would do better.
//
// It does not wait. A node that is lost in a quiet time is noticed some seconds after a call, so call it regularly.
func (s *Server) canServe(host string) bool {
	rs := s.routes.Load()
	n, hasSites := rs.needs[""]
	if sites := rs.sitesOf(host); sites != nil {
		n = rs.needs[sites[0].Host]
	}
	if !hasSites || s.retired.Load() {
		return false
	}
	if n.keys && !s.reachesKeys() {
		return false
	}
	reached := len(n.nodes) == 0 || slices.Contains(n.nodes, netip.Addr{})
	if !reached {
		for _, node := range n.nodes {
			reached = s.cfg.Answers(node) || reached // each one, so that all are checked
		}
	}
	return reached
}

// reachesKeys reports whether this node has the keys of sites, or reaches a node that has them.
func (s *Server) reachesKeys() bool { return s.cfg.Keys != nil && s.cfg.Keys.Available() }

// health answers healthPath. That is no request of a site: it is neither counted nor logged.
func (e *exchange) health(host string) {
	e.site = nil
	if e.server.canServe(host) {
		e.page(http.StatusOK)
	} else {
		e.page(http.StatusServiceUnavailable)
	}
}
