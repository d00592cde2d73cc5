package siteguard

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/docker/docker/api/types/network"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/sitespec"
)

// A guard protects the port behind it: any other site that reaches what it guards needs a guard or the option public,
// and a published port needs an address. That is a check of one state, because the service remembers its guarded ports.

// servicePorts has what decides who reaches the ports of one service.
type servicePorts struct {
	Service
	// table serves all of the service's sites, also those on standby, because they take over without another check.
	table table
	// routes are the service's sites that lead to its tasks.
	routes []*Route
}

// portsOf returns the ports of a service. all is the swarm's table.
func (sw Swarm) portsOf(name string, all table) servicePorts {
	p := servicePorts{Service: sw.Services[name], table: all}
	if slices.ContainsFunc(p.Sites, func(s sitespec.Site) bool { return all.routes[s.Route()].Service != name }) {
		p.table = sw.servedBy(name).table()
	}

	for _, site := range p.Sites {
		if site.Port != 0 {
			p.routes = append(p.routes, p.table.routes[site.Route()])
		}
	}
	return p
}

// servedBy returns the swarm after the other services have given up the routes that they share with one.
func (sw Swarm) servedBy(name string) Swarm {
	routes := map[string]bool{}
	for _, site := range sw.Services[name].Sites {
		routes[site.Route()] = true
	}
	isShared := func(s sitespec.Site) bool { return routes[s.Route()] }

	sw = sw.clone()
	for other, s := range sw.Services {
		if other != name {
			s.Sites = slices.DeleteFunc(slices.Clone(s.Sites), isShared)
			sw.Services[other] = s
		}
	}
	return sw
}

// guardedPath is a path that is guarded on a port. by is the site with the guard, or nil if it is only remembered.
type guardedPath struct {
	state.GuardedPort
	by *Route
}

// guarded returns the paths that the service's sites guard, and then those that it remembers.
func (p servicePorts) guarded() (all []guardedPath) {
	isListed := map[state.GuardedPort]bool{}
	add := func(g state.GuardedPort, by *Route) {
		if !isListed[g] {
			isListed[g] = true
			all = append(all, guardedPath{g, by})
		}
	}

	for _, r := range p.routes {
		if r.Guards.Any() {
			add(state.GuardedPort{Port: r.Port, Path: r.taskPath()}, r)
		}
	}
	for _, g := range p.Guarded {
		if !p.isOpened(g) {
			add(g, nil)
		}
	}
	return all
}

// taskPath returns the path at which the tasks get the route's requests.
func (r *Route) taskPath() string {
	if r.Strip {
		return ""
	}
	return r.Path
}

// isWithin reports whether a path is at or below another.
func isWithin(path, above string) bool { return strings.HasPrefix(path+"/", above+"/") }

// reaches reports whether a route passes requests to a guarded path without any guard, and at which path of its host.
func (p servicePorts) reaches(r *Route, g state.GuardedPort) (path string, ok bool) {
	switch {
	case r.Port != g.Port || r.Guards.Any():
		return "", false
	case isWithin(g.Path, r.taskPath()):
		path = r.Path + strings.TrimPrefix(g.Path, r.taskPath())
		return path, p.table.find(r.Host, path) == r
	}
	return r.Path, isWithin(r.taskPath(), g.Path)
}

// isPublic reports whether a route has the option public, or lies below a site of the same port that has it.
func (p servicePorts) isPublic(r *Route) bool {
	if r.Public || r.Path == "" {
		return r.Public
	}

	above := p.table.find(r.Host, r.Path[:strings.LastIndexByte(r.Path, '/')])
	return above != nil && above.Service == r.Service && above.Port == r.Port && p.isPublic(above)
}

// isOpened reports whether somebody has opened all of a guarded path with the option public.
func (p servicePorts) isOpened(g state.GuardedPort) bool {
	return slices.ContainsFunc(p.routes, func(r *Route) bool {
		_, reaches := p.reaches(r, g)
		return reaches && isWithin(g.Path, r.taskPath()) && p.isPublic(r)
	})
}

// bypass is a way to a guarded path that has no guard, although nobody has said so.
type bypass struct {
	to guardedPath
	// site reaches it at path. It is nil for a published port.
	site      *Route
	path      string
	published swarm.PortConfig
}

// bypasses returns those of the service's sites, and then those of its published ports.
func (p servicePorts) bypasses() (all []bypass) {
	guarded := p.guarded()
	if guarded == nil {
		return nil
	}

	for _, r := range p.routes {
		for _, g := range guarded {
			if path, reaches := p.reaches(r, g.GuardedPort); reaches && !p.isPublic(r) {
				all = append(all, bypass{to: g, site: r, path: path})
			}
		}
	}

	for _, port := range p.published() {
		i := slices.IndexFunc(guarded, func(g guardedPath) bool { return uint32(g.Port) == port.TargetPort })
		if i >= 0 && p.addressesOf(port) == "" {
			all = append(all, bypass{to: guarded[i], published: port})
		}
	}
	return all
}

// published returns the service's published TCP ports. In the network host, publishing opens nothing.
func (s Service) published() []swarm.PortConfig {
	if s.spec == nil || state.OwnNetworkOf(&s.spec.TaskTemplate) == network.NetworkHost {
		return nil
	}
	return state.PublishedTCP(s.spec.EndpointSpec)
}

// addressesOf returns the value of a port's state.LabelPublish.
func (s Service) addressesOf(p swarm.PortConfig) string {
	return s.spec.Labels[state.LabelPublish+state.PortName(p)]
}

// eachService calls a function with the ports of each service, in the order of their names.
func (sw Swarm) eachService(each func(name string, p servicePorts)) {
	all := sw.table()
	for _, name := range slices.Sorted(maps.Keys(sw.Services)) {
		each(name, sw.portsOf(name, all))
	}
}

// GuardedPorts returns the next state.Service.GuardedPorts of each service that has any, by name.
func (sw Swarm) GuardedPorts() map[string][]state.GuardedPort {
	if !sw.HasGuardedPorts() {
		return nil
	}

	byService := map[string][]state.GuardedPort{}
	sw.eachService(func(name string, p servicePorts) {
		guarded := p.guarded()
		slices.SortFunc(guarded, func(a, b guardedPath) int {
			return cmp.Or(cmp.Compare(a.Port, b.Port), strings.Compare(a.Path, b.Path))
		})

		for _, g := range guarded {
			covers := func(o state.GuardedPort) bool { return o.Port == g.Port && isWithin(g.Path, o.Path) }
			if !slices.ContainsFunc(byService[name], covers) && !p.isOpened(g.GuardedPort) {
				byService[name] = append(byService[name], g.GuardedPort)
			}
		}
	})
	return byService
}

// HasGuardedPorts reports whether any site has a guard, or any service remembers one.
func (sw Swarm) HasGuardedPorts() bool {
	for _, s := range sw.Services {
		if len(s.Guarded) > 0 {
			return true
		}
	}
	return sw.HasGuards()
}

// Remembering returns the swarm with services that remember the ports which were guarded before a change.
func (sw Swarm) Remembering(before Swarm) Swarm {
	guarded := before.GuardedPorts()
	sw = sw.clone()
	for name, s := range sw.Services {
		s.Guarded = guarded[name]
		sw.Services[name] = s
	}
	return sw
}
