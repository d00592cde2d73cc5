package siteguard

import (
	"maps"
	"slices"

	"github.com/meshswarm/meshswarm/state/sitespec"
)

// Restore is Keep for a rollback from now to after, which also keeps webhooks open: a path that is public now, and
// inherited nothing in earlier, does not inherit a guard that the rollback keeps above it.
//
// earlier has the sites as they were. after is the same, unless the caller has corrected it already.
func Restore(now, earlier, after Swarm, mayChange func(service string) bool) Swarm {
	after = Keep(now, after, Rollback, mayChange)
	present, original := now.Routes(), earlier.table()

	for _, route := range slices.Sorted(maps.Keys(present)) { // a path comes before those below it
		is := present[route]
		if !is.Public || is.Path == "" {
			continue
		}

		was, will := original.find(is.Host, is.Path), after.table().find(is.Host, is.Path)
		if was == nil || will == nil || !mayChange(will.Service) {
			continue
		}
		if site, isNeeded := publicSite(was, is, will); isNeeded {
			s := after.Services[will.Service]
			s.Sites = sitespec.MergeSites(slices.Clone(s.Sites), site)
			after.Services[will.Service] = s
		}
	}

	return Keep(now, after, Rollback, mayChange) // a URL below such a path may have relied on the guard above it
}

// publicSite returns the site that keeps a public path open, if a rollback would close it only by a guard that it
// keeps. was, is and will serve the path in the earlier version, now, and after the rollback.
func publicSite(was, is, will *Route) (_ sitespec.Site, isNeeded bool) {
	if was.Service != will.Service || was.Host != is.Host || was.inherits() {
		return sitespec.Site{}, false
	}

	if will.Route() == is.Route() {
		site := *will.Site
		site.Public = true
		return site, will.inherits()
	}

	// The earlier version has served the path through a wider site. With strip, a new site would change the requests.
	site := siteAt(Loss{Host: is.Host, Path: is.Path, Was: is, Now: was})
	site.Public = true
	site.Standby = is.Service != will.Service // the other service may still claim the route
	return site, was.Port != 0 && !was.Strip && !was.Guards.Any() && will.Guards.Any()
}

// Closings returns the paths that inherit a guard after a change, and were served without it before, sorted. Each is
// like "a.test/hooks (auth from a.test)".
func Closings(before, after Swarm) (closed []string) {
	earlier, later := before.Routes(), after.Routes()
	for _, route := range slices.Sorted(maps.Keys(later)) {
		was, now := earlier[route], later[route]
		if was == nil {
			continue
		}

		gained := Loss{Was: now}
		for _, g := range guards {
			if now.has(g) && !now.owns(g) && !was.has(g) {
				gained.guards = append(gained.guards, g)
			}
		}
		if gained.guards != nil {
			closed = append(closed, route+" ("+gained.Options()+" from "+gained.Source().Route()+")")
		}
	}
	return closed
}
