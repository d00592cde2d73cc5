package health

import (
	"fmt"
	"slices"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/state"
)

// webPortProblems has one problem for each node that cannot open a port for sites.
func webPortProblems(nodes []swarm.Node, closed []api.ClosedPort) (found []Problem) {
	for _, n := range nodes {
		i := slices.IndexFunc(closed, func(c api.ClosedPort) bool { return c.NodeID == n.ID })
		if i < 0 {
			continue
		}
		c := closed[i]
		p := Problem{
			Severity: Warning, Kind: KindNode, ID: n.ID, Name: n.Description.Hostname, Topic: "web ports",
			Text: fmt.Sprintf("cannot serve sites on port %d: %s: free the port, or move sites to other ports",
				c.Port, c.Error),
			Command: "meshswarm swarm update --web-http-port 8000 --web-https-port 8443",
			Code:    CodeWebPort,
		}
		if c.Privileged {
			p.Text = fmt.Sprintf("cannot serve sites on port %d, which needs privileges: run this once on its machine",
				c.Port)
			p.Command = state.AllowPorts(uint32(c.Port))
			p.Code = CodePrivilegedPort
		}
		found = append(found, p)
	}
	return found
}

// balancerProblems has one problem for each node that refuses a load balancer.
func balancerProblems(nodes []swarm.Node, stats []api.NodeStats) (found []Problem) {
	for _, n := range stats {
		if n.RefusedBalancer != "" {
			p := nodeWarning(nodes, n.ID, CodeLoadBalancer, "load balancer")
			p.Text = "refuses the load balancer at " + n.RefusedBalancer + ", which does not send the PROXY " +
				"protocol: turn that on there, also for health checks, or take its address off the swarm's list"
			p.Command = "meshswarm swarm update --web-proxy-protocol-from ADDRESSES"
			found = append(found, p)
		}
	}
	return found
}

// limitedProxyProblems has a hint for each service whose rate limit may take a proxy for one client. It is no warning,
// and names no address to trust, because any client can send the header.
func limitedProxyProblems(services []swarm.Service, sites []api.SiteStats) (found []Problem) {
	routes := map[string]string{}
	for _, site := range slices.Backward(sites) {
		if site.LimitsProxy {
			routes[site.ServiceID] = site.Route
		}
	}
	for _, s := range services {
		if route := routes[s.ID]; route != "" {
			found = append(found, Problem{
				Severity: Info, Kind: KindService, ID: s.ID, Name: s.Spec.Name, Topic: "rate limit",
				Text: "has refused requests for " + route + " that seem to come through a proxy, whose visitors all " +
					"share one rate limit: if you use a CDN or a load balancer, list it as a trusted proxy",
				Command: "meshswarm swarm update --web-trusted-proxies ADDRESSES",
				Code:    CodeLoadBalancer,
			})
		}
	}
	return found
}
