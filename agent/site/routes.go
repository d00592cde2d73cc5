package site

import (
	"cmp"
	"net/netip"
	"slices"
	"strings"

	"github.com/meshswarm/meshswarm/internal/wakeup"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/sitespec"
)

// routes is what the assignments say about sites. It is immutable, but shares pools, tasks and counters with the
// routes before and after it.
type routes struct {
	settings state.WebSettings
	// hosts has the sites of each host, the longest path first.
	hosts map[string][]*site
	tasks map[taskKey]*task
	// defaultHost answers for the hosts without a site. It may be "".
	defaultHost string
	needs       map[string]needs
	headerless  *headerless
	nodeAddrs   map[netip.Addr]bool // exempt from rate limits; nil if no site has one
	advertised  map[netip.Addr]bool // admitted to private domains; nil if no site has one
}

// site is a sitespec.Site with what serves it. Its Allow, Auth, AuthURL and AuthHeaders include what it inherits.
type site struct {
	*sitespec.Site
	service  string
	pool     *pool
	counters *counters
	guards   siteGuards
	options  *options // may be nil
	// assigned has the passwords and settings of the site's service.
	assigned *state.AssignedWeb
	// stack and serviceName are recorded with the site's requests.
	stack, serviceName string
	phase              state.SleepPhase // the service's
}

// serviceID returns "" for nil.
func (s *site) serviceID() string {
	if s == nil {
		return ""
	}
	return s.service
}

// Assign follows new assignments. When it returns, no new request goes to a task that does not serve in them.
func (s *Server) Assign(a state.Assignments) {
	s.assigning.Lock()
	defer s.assigning.Unlock()
	last := s.routes.Load()
	next := &routes{hosts: map[string][]*site{}, tasks: map[taskKey]*task{}}
	next.headerless = cmp.Or(last.headerless, newHeaderless())
	for id, service := range a.Services {
		if service.Web != nil {
			next.addSites(id, &service, last)
		}
	}
	endpoints := map[string][]state.Endpoint{}
	for _, e := range a.Endpoints {
		if isRoutable(&a, s.cfg.NodeID, e) {
			endpoints[e.ServiceID] = append(endpoints[e.ServiceID], e)
		}
	}
	for _, sites := range next.hosts {
		slices.SortFunc(sites, func(a, b *site) int { return cmp.Compare(len(b.Path), len(a.Path)) })
		for _, site := range sites {
			var serving []*task
			for _, e := range endpoints[site.service] {
				if e.State == state.EndpointUp || site.Port == 0 {
					continue
				}
				k := taskKey{id: e.TaskID, addr: netip.AddrPortFrom(e.WebAddr, e.FormerPorts.Site(*site.Site))}
				if e.NodeID != s.cfg.NodeID {
					k.node = a.Nodes[e.NodeID].Mesh.Addr
				}
				t := cmp.Or(next.tasks[k], last.tasks[k])
				if t == nil {
					t = &task{taskKey: k, cfg: &s.cfg}
				}
				next.tasks[k] = t
				if k.addr.Port() == site.Port {
					t.secure.Store(site.TLS)
				}
				t.draining.Store(e.State == state.EndpointDraining)
				if e.State == state.EndpointServing {
					serving = append(serving, t)
				}
			}
			hasOthers := len(endpoints[site.service]) > len(serving)
			site.pool.follow(serving, hasOthers, site.phase)
		}
	}
	next.prepareGuards(a.Nodes)
	next.prepareOptions(&a)
	for k, t := range last.tasks {
		// A task that has lost its route still answers the requests that it has.
		e := a.Endpoints[k.id]
		stillRuns := e.WebAddr == k.addr.Addr() && e.State != state.EndpointUp
		if next.tasks[k] == nil && stillRuns {
			t.draining.Store(true)
			next.tasks[k] = t
		}
	}
	next.defaultHost = defaultOf(next.hosts)
	next.needs = needsOf(a, s.cfg.NodeID, next.hosts)
	s.routes.Store(next)
	for k, t := range last.tasks {
		if next.tasks[k] == nil {
			t.leave()
		} else if t.draining.Load() {
			t.closePool()
		}
	}
	wakeup.Send(s.changed)
}

// isRoutable reports whether the node self has the addresses that it needs to send a site's requests to an endpoint.
func isRoutable(a *state.Assignments, self string, e state.Endpoint) bool {
	return e.WebAddr.IsValid() && (e.NodeID == self || a.Nodes[e.NodeID].Mesh.Addr.IsValid())
}

func (rs *routes) addSites(service string, assigned *state.AssignedService, last *routes) {
	web := assigned.Web
	rs.settings = web.Settings
	for i := range web.Sites {
		s := &site{Site: &web.Sites[i], service: service, assigned: web}
		s.stack, s.serviceName = assigned.Stack, assigned.Name
		if assigned.Sleep != nil {
			s.phase = assigned.Sleep.Phase
		}
		if old := last.find(s.Host, s.Path); old != nil && old.Route() == s.Route() {
			s.counters, s.pool = old.counters, old.pool
		} else {
			s.counters, s.pool = new(counters), new(pool)
		}
		sites := rs.hosts[s.Host]
		if i := slices.IndexFunc(sites, func(o *site) bool { return o.Path == s.Path }); i < 0 {
			rs.hosts[s.Host] = append(sites, s)
		} else if s.displaces(sites[i]) {
			sites[i] = s
		}
	}
}

// displaces reports whether s wins a route that a site of another service has, too. A site without the option standby
// beats a site with it, and among standby sites the lowest service ID wins.
func (s *site) displaces(other *site) bool {
	return other.Standby && (!s.Standby || s.service < other.service)
}

// sitesOf returns the sites of a host: its own, or else those of a wildcard.
func (rs *routes) sitesOf(host string) []*site {
	if sites := rs.hosts[host]; sites != nil {
		return sites
	}
	if first, rest, ok := strings.Cut(host, "."); ok && first != "" {
		return rs.hosts["*."+rest]
	}
	return nil
}

// anySiteOf returns the site of a host with the shortest path, or nil.
func (rs *routes) anySiteOf(host string) *site {
	if sites := rs.sitesOf(rs.orDefault(host)); len(sites) > 0 {
		return sites[len(sites)-1]
	}
	return nil
}

// find returns the site of a host with the longest path that is a prefix of p, or nil.
func (rs *routes) find(host, p string) *site {
	for _, s := range rs.sitesOf(host) {
		if hasPathPrefix(p, s.Path) {
			return s
		}
	}
	return nil
}

// trusts reports whether the X-Forwarded-* headers of an address are believed. A load balancer that must send the PROXY
// protocol passes on whatever its clients write, so it is never trusted, even if both settings list it.
func (rs *routes) trusts(a netip.Addr) bool {
	return anyContains(rs.settings.TrustedProxies, a) && !anyContains(rs.settings.ProxyProtocolFrom, a)
}

func anyContains(subnets []netip.Prefix, a netip.Addr) bool {
	return slices.ContainsFunc(subnets, func(p netip.Prefix) bool { return p.Contains(a) })
}
