package dataplane

import (
	"context"
	"net/netip"
	"slices"

	"github.com/meshswarm/meshswarm/agent/internal/web"
	"github.com/meshswarm/meshswarm/agent/sandbox"
	"github.com/meshswarm/meshswarm/netstack"
	"github.com/meshswarm/meshswarm/raft/state"
)

// addSites adds the web ports to the tables, if there are sites, and the places where this node's tasks serve them.
func (v view) addSites(t *netstack.Tables, server *web.Server) {
	var open []uint16
	for _, s := range v.Services {
		if s.Web == nil {
			continue
		}
		for _, port := range s.Web.Settings.Ports(s.Web.Sites) {
			if slices.Contains(open, port) {
				continue
			}
			serve := server.AcceptHTTP
			if port == s.Web.Settings.HTTPSPort {
				serve = server.AcceptHTTPS
			}
			open = append(open, port)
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

// Listeners is task.Config.Listeners.
func (p *Plane) Listeners(ctx context.Context, task string) ([]netip.AddrPort, error) {
	return sandbox.Listeners(ctx, p.sandboxDir(task))
}
