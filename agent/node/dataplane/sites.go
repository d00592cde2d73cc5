package dataplane

import (
	"context"
	"net"
	"net/netip"
	"slices"

	"github.com/meshswarm/meshswarm/agent/site"
	"github.com/meshswarm/meshswarm/netstack"
	"github.com/meshswarm/meshswarm/netstack/sandbox"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/sitespec"
)

// addSites adds the web ports to the tables, if there are sites, and the places where this node's tasks serve them.
func (v view) addSites(t *netstack.Tables, server *site.Server) {
	t.SiteHosts, t.SitePorts = map[string]bool{}, map[uint16]func(net.Conn){}
	for _, s := range v.Services {
		if s.Web == nil {
			continue
		}
		for _, route := range s.Web.Sites {
			t.SiteHosts[route.Host] = true
		}
		for _, port := range s.Web.Ports() {
			isTaken := slices.ContainsFunc(t.Ports, func(p netstack.Port) bool {
				return p.Protocol == "tcp" && p.Port == port
			})
			if isTaken {
				continue
			}
			serve, usual := server.AcceptHTTP, uint16(80)
			if port == s.Web.Settings.HTTPSPort {
				serve, usual = server.AcceptHTTPS, 443
			}
			t.SitePorts[port] = serve
			if t.SitePorts[usual] == nil { // for URLs that are meant for a router in front
				t.SitePorts[usual] = serve
			}
			t.Ports = append(t.Ports, netstack.Port{Protocol: "tcp", Port: port, Serve: serve})
		}
	}
	for id := range v.Tasks {
		// Draining tasks and those of a removed service still answer their requests.
		e := v.Endpoints[id]
		if !e.WebAddr.IsValid() || e.State == state.EndpointUp {
			continue
		}
		for _, port := range e.FormerPorts.Sites(v.Tasks[id].ServiceLabels) {
			t.Sites = append(t.Sites, netip.AddrPortFrom(e.WebAddr, port))
		}
	}
}

// Listeners returns the TCP addresses on which a task listens. It implements worker.Config.Listeners.
func (p *Plane) Listeners(ctx context.Context, task string) ([]netip.AddrPort, error) {
	return sandbox.Listeners(ctx, p.sandboxDir(task))
}

// Probe sends a task a test request for a site, at the address that the proxies will use. It returns "" if the task
// passes. It implements worker.Config.Probe.
func (p *Plane) Probe(ctx context.Context, t state.AssignedTask, route sitespec.Site) (failure string) {
	if len(t.Task.Networks) == 0 || len(t.Task.Networks[0].Addresses) == 0 {
		return "it has no address"
	}
	return site.Probe(ctx, p.Stack.DialOwnTask, t.Task.Networks[0].Addresses[0].Addr(), route)
}
