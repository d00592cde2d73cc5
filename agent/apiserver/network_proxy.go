package apiserver

import (
	"context"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"time"

	"github.com/docker/docker/api/server/httputils"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/api/apierr"
	"github.com/meshswarm/meshswarm/internal/ctxtime"
)

// taskCheck is how often a connection looks whether its task has ended.
const taskCheck = 2 * time.Second

// networkProxy serves `meshswarm proxy`. The command has a manager resolve a name, and then asks for a connection to
// one of the tasks, through the task proxy. So it reaches nothing but tasks.
type networkProxy struct{ s *Server }

// resolve answers api.RouteResolve.
func (p networkProxy) resolve(_ context.Context, w http.ResponseWriter, r *http.Request, vars map[string]string) error {
	_, v, err := p.s.backend.View()
	if err != nil {
		return err
	}
	n, found, err := p.s.backend.Network(vars["id"], false)
	m, _ := p.s.cfg.Member()
	switch {
	case err != nil:
		return err
	case !found:
		return apierr.NotFound("the swarm has no network %s: see `meshswarm network ls`", vars["id"])
	case n.Ingress || n.Driver != "overlay":
		return apierr.Invalid("services have no names in network %s: choose one of your overlay networks", n.Name)
	case m.Resolve == nil:
		return apierr.Unavailable("this node is in no swarm")
	}
	targets := []api.Target{}
	if name := r.FormValue("name"); name != "" {
		found, known := m.Resolve(v, n.ID, name)
		if !known {
			return apierr.NotFound("network %s has no such name or address", n.Name)
		}
		targets = append(targets, found...)
	}
	return httputils.WriteJSON(w, http.StatusOK, targets)
}

// connect turns the request's connection into one to an address of a task of this node. Unlike a forwarded port it
// arrives over the task's link, so it does not reach what listens on the task's localhost.
func (p networkProxy) connect(ctx context.Context, w http.ResponseWriter, r *http.Request, task, addr string) error {
	to, err := netip.ParseAddrPort(addr)
	if err != nil || to.Port() == 0 {
		return apierr.Invalid("%q is not an address with a port", addr)
	}
	m, _ := p.s.cfg.Member()
	if !p.hasAddr(task, to.Addr()) || m.DialAddr == nil {
		return apierr.NotFound("task %s does not have the address %s on this node", task, to.Addr())
	}
	// A killed task may end without closing its connections.
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	p.s.active.Go(func() {
		gone := false
		for range ctxtime.Ticks(ctx, taskCheck) {
			if gone { // its last answer has had the time to leave
				cancel()
			}
			gone = !p.hasAddr(task, to.Addr())
		}
	})
	return upgradeTo(ctx, w, r, func() (net.Conn, error) { return m.DialAddr(ctx, to) })
}

func (p networkProxy) hasAddr(task string, a netip.Addr) bool {
	all := p.s.cfg.Node.Assignments()
	if _, own := all.Tasks[task]; own {
		for _, addrs := range all.Endpoints[task].Addrs {
			if slices.Contains(addrs, a) {
				return true
			}
		}
	}
	return false
}
