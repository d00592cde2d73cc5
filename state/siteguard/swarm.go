package siteguard

import (
	"maps"
	"net/netip"
	"slices"
	"strings"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/sitespec"
)

// Swarm has the sites of a swarm at one moment. Its methods never change it.
type Swarm struct {
	// Services are those with sites or guarded ports, by name.
	Services map[string]Service
	// Open is state.Cluster.OpenRoutes.
	Open []string
	// Pools have the addresses of the tasks. Only refusals use them.
	Pools []netip.Prefix
}

// Service has the sites of a service. ID is "" for one that does not exist yet.
type Service struct {
	ID, Stack string
	Sites     []sitespec.Site
	// Guarded is state.Service.GuardedPorts.
	Guarded []state.GuardedPort
	// spec has the published ports. It may be nil.
	spec *swarm.ServiceSpec
}

// Of returns the sites in a view.
func Of(v state.View) Swarm {
	sw := Swarm{Services: map[string]Service{}, Open: v.OpenRoutes()}
	if c := v.Cluster(); c != nil {
		sw.Pools = append(slices.Clone(c.DefaultAddrPool), c.UniqueLocal())
	}

	for _, s := range v.Services() {
		sites := s.Sites()
		if s.PendingDelete || len(sites)+len(s.GuardedPorts) == 0 {
			continue
		}
		sw.Services[s.Spec.Name] = Service{
			ID: s.ID, Stack: s.Spec.Labels[state.LabelStack], Sites: sites, Guarded: s.GuardedPorts, spec: &s.Spec,
		}
	}
	return sw
}

// With returns the swarm after services have got these specs.
func (sw Swarm) With(specs ...*swarm.ServiceSpec) Swarm {
	sw = sw.clone()
	for _, spec := range specs {
		s := sw.Services[spec.Name]
		s.Stack = spec.Labels[state.LabelStack]
		s.Sites = state.SitesOf(spec.Labels)
		s.spec = spec
		sw.Services[spec.Name] = s
	}
	return sw
}

// Without returns the swarm after services have been removed.
func (sw Swarm) Without(names ...string) Swarm {
	sw = sw.clone()
	for _, name := range names {
		delete(sw.Services, name)
	}
	return sw
}

// clone returns a swarm with a map of its own. The lists of sites are still shared.
func (sw Swarm) clone() Swarm {
	services := make(map[string]Service, len(sw.Services))
	maps.Copy(services, sw.Services)
	sw.Services = services
	return sw
}

// HasGuards reports whether any site has a guard.
func (sw Swarm) HasGuards() bool {
	for _, s := range sw.Services {
		if slices.ContainsFunc(s.Sites, IsGuarded) {
			return true
		}
	}
	return false
}

// IsGuarded reports whether a site has a guard of its own.
func IsGuarded(s sitespec.Site) bool { return s.Allow != "" || s.Auth != "" || s.AuthURL != "" }

// SetSites replaces the sites of a spec. It copies the map of labels first, because that map may be shared.
func SetSites(spec *swarm.ServiceSpec, sites []sitespec.Site) {
	if slices.Equal(sites, state.SitesOf(spec.Labels)) {
		return
	}

	labels := map[string]string{}
	maps.Copy(labels, spec.Labels)
	delete(labels, state.LabelWeb)
	if len(sites) > 0 {
		labels[state.LabelWeb] = sitespec.FormatSites(sites)
	}
	spec.Labels = labels
}

// Route is a site that serves its route, with the guards that apply to it.
type Route struct {
	sitespec.ServiceSite
	Guards sitespec.Guards
}

// Routes returns the served sites, by their routes.
func (sw Swarm) Routes() map[string]*Route {
	var served []sitespec.ServiceSite
	index := map[string]int{}
	for _, name := range slices.Sorted(maps.Keys(sw.Services)) {
		service := sw.Services[name]
		for i, site := range service.Sites {
			_, isOpen := slices.BinarySearch(sw.Open, site.Route())
			s := sitespec.ServiceSite{Service: name, Site: &service.Sites[i], Stack: service.Stack, Legacy: isOpen}

			at, isTaken := index[site.Route()]
			switch {
			case !isTaken:
				index[site.Route()] = len(served)
				served = append(served, s)
			case served[at].Standby && (!s.Standby || service.ID < sw.Services[served[at].Service].ID):
				served[at] = s
			}
		}
	}

	routes := make(map[string]*Route, len(served))
	for i, guards := range sitespec.GuardsOf(served) {
		routes[served[i].Route()] = &Route{ServiceSite: served[i], Guards: guards}
	}
	return routes
}

// table finds the site of a URL, as the nodes do.
type table struct {
	routes map[string]*Route
	// paths has the paths of each host's sites.
	paths       map[string][]string
	defaultHost string
}

func (sw Swarm) table() table {
	t := table{routes: sw.Routes(), paths: map[string][]string{}}
	for _, r := range t.routes {
		t.paths[r.Host] = append(t.paths[r.Host], r.Path)
		if r.Default {
			t.defaultHost = max(t.defaultHost, r.Host)
		}
	}
	return t
}

// hostFor returns the host whose sites answer for a name, or "".
func (t table) hostFor(name string) string {
	for _, host := range []string{name, wildcardOf(name)} {
		if t.paths[host] != nil {
			return host
		}
	}
	return t.defaultHost
}

func wildcardOf(host string) string {
	_, parent, _ := strings.Cut(host, ".")
	return "*." + parent
}

// find returns the route that serves a URL, or nil.
func (t table) find(name, path string) *Route {
	host := t.hostFor(name)
	for {
		if r := t.routes[host+path]; r != nil || path == "" {
			return r
		}
		path = path[:strings.LastIndexByte(path, '/')]
	}
}

// guard is one of the three options.
type guard struct {
	option string
	// source returns the site whose option applies, or nil.
	source func(sitespec.Guards) *sitespec.ServiceSite
	// copy gives a site the option of another.
	copy func(to, from *sitespec.Site)
}

var (
	allow = &guard{
		option: "allow",
		source: func(g sitespec.Guards) *sitespec.ServiceSite { return g.Allow },
		copy:   func(to, from *sitespec.Site) { to.Allow = from.Allow },
	}
	auth = &guard{
		option: "auth",
		source: func(g sitespec.Guards) *sitespec.ServiceSite { return g.Auth },
		copy:   func(to, from *sitespec.Site) { to.Auth = from.Auth },
	}
	authURL = &guard{
		option: "auth-url",
		source: func(g sitespec.Guards) *sitespec.ServiceSite { return g.AuthURL },
		copy: func(to, from *sitespec.Site) {
			to.AuthURL = from.AuthURL
			to.AuthHeaders = from.AuthHeaders
		},
	}
	guards = []*guard{allow, auth, authURL}
)

// has reports whether a guard applies to the route, and owns whether that is because of its own option.
func (r *Route) has(g *guard) bool  { return g.source(r.Guards) != nil }
func (r *Route) owns(g *guard) bool { return r.has(g) && g.source(r.Guards).Site == r.Site }

// Sources maps the option of each guard that applies to the route of the site that has it. It is nil without any.
func (r *Route) Sources() (sources map[string]string) {
	for _, g := range guards {
		if !r.has(g) {
			continue
		}
		if sources == nil {
			sources = map[string]string{}
		}
		sources[g.option] = g.source(r.Guards).Route()
	}
	return sources
}

// Access is Sources, with "private", "local" or "public" for the route itself if its domain or its option says who may
// call it.
func (r *Route) Access() map[string]string {
	var word string
	switch {
	case r.Public:
		word = "public"
	case r.Guards.Clients == sitespec.PrivateClients:
		word = "private"
	case r.Guards.Clients == sitespec.LocalClients:
		word = "local"
	default:
		return r.Sources()
	}

	access := map[string]string{word: r.Route()}
	maps.Copy(access, r.Sources())
	return access
}
