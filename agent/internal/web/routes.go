package web

import (
	"cmp"
	"net/netip"
	"path"
	"slices"
	"strings"

	"github.com/meshswarm/meshswarm/internal/wakeup"
	"github.com/meshswarm/meshswarm/raft/state"
)

// routes is what the assignments say about sites. It is immutable, but shares pools, tasks and counters with the
// routes before and after it.
type routes struct {
	settings state.WebSettings
	// hosts has the sites of each host, the longest path first.
	hosts map[string][]*site
	pools map[poolKey]*pool
	tasks map[taskKey]*task
}

// site is a state.Site with what serves it.
type site struct {
	*state.Site
	pool     *pool             // nil for a redirect
	users    map[string]string // hashes by name
	counters *counters
}

type poolKey struct {
	service string
	port    uint16
}

// Assign follows new assignments. When it returns, no new request goes to a task that does not serve in them.
func (s *Server) Assign(a state.Assignments) {
	s.assigning.Lock()
	defer s.assigning.Unlock()
	last := s.routes.Load()
	next := &routes{hosts: map[string][]*site{}, pools: map[poolKey]*pool{}, tasks: map[taskKey]*task{}}
	for id, service := range a.Services {
		if service.Web != nil {
			next.addSites(id, service.Web, last)
		}
	}
	for _, sites := range next.hosts {
		slices.SortFunc(sites, func(a, b *site) int { return cmp.Compare(len(b.Path), len(a.Path)) })
	}
	endpoints := map[string][]state.Endpoint{}
	for _, e := range a.Endpoints {
		if e.WebAddr.IsValid() && e.State != state.EndpointUp {
			endpoints[e.ServiceID] = append(endpoints[e.ServiceID], e)
		}
	}
	for key, p := range next.pools {
		var serving []*task
		for _, e := range endpoints[key.service] {
			k := taskKey{id: e.TaskID, addr: netip.AddrPortFrom(e.WebAddr, key.port)}
			if e.NodeID != s.cfg.NodeID {
				if k.node = a.Nodes[e.NodeID].Mesh.Addr; !k.node.IsValid() {
					continue
				}
			}
			t := last.tasks[k]
			if t == nil {
				t = &task{taskKey: k, cfg: &s.cfg}
			}
			next.tasks[k] = t
			if t.draining.Store(e.State == state.EndpointDraining); e.State == state.EndpointServing {
				serving = append(serving, t)
			}
		}
		p.set(serving)
	}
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

func (rs *routes) addSites(service string, web *state.AssignedWeb, last *routes) {
	rs.settings = web.Settings
	for i := range web.Sites {
		s := &site{Site: &web.Sites[i], users: web.Users[web.Sites[i].Auth]}
		if old := last.find(s.Host, s.Path); old != nil && old.Path == s.Path {
			s.counters = old.counters
		} else {
			s.counters = new(counters)
		}
		if key := (poolKey{service, s.Port}); s.Redirect == "" {
			if s.pool = cmp.Or(rs.pools[key], last.pools[key]); s.pool == nil {
				s.pool = new(pool)
			}
			rs.pools[key] = s.pool
		}
		rs.hosts[s.Host] = append(rs.hosts[s.Host], s)
	}
}

// find returns the site of a host with the longest path that is a prefix of p, or nil.
func (rs *routes) find(host, p string) *site {
	for _, s := range rs.hosts[host] {
		if rest, ok := strings.CutPrefix(p, s.Path); ok && (rest == "" || rest[0] == '/') {
			return s
		}
	}
	return nil
}

// ambiguous reports whether a task may take a path for that of another site. Such a request could get around the
// password of that site. Any ".." counts, because servers differ in what the segment before it is: "%2F" and `\` end
// one for some, and "//" has an empty one.
func (rs *routes) ambiguous(host, p string, found *site) bool {
	if found.Path == "" && len(rs.hosts[host]) == 1 {
		return false
	}
	p = strings.ReplaceAll(p, `\`, "/")
	climbs := strings.Contains(p, "/../") || strings.HasSuffix(p, "/..") || strings.Contains(p, "/..;")
	return climbs || rs.find(host, path.Clean(p)) != found
}

func (rs *routes) trusts(a netip.Addr) bool {
	return slices.ContainsFunc(rs.settings.TrustedProxies, func(p netip.Prefix) bool { return p.Contains(a) })
}
