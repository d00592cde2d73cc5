package siteguard

import (
	"maps"
	"slices"
	"strings"

	"github.com/meshswarm/meshswarm/state/reason"
	"github.com/meshswarm/meshswarm/state/sitespec"
)

// RoutesToKeepOpen returns the routes that would lose clients to inherited guards and private domains, sorted. They
// become state.Cluster.OpenRoutes in a swarm that was stored before those rules.
func (sw Swarm) RoutesToKeepOpen() (routes []string) {
	sw.Open = slices.Sorted(maps.Keys(sw.Routes()))
	for _, o := range sw.OpenSites() {
		routes = append(routes, o.Route())
	}
	return routes
}

// OpenSite is a site that admits more clients than a new one would.
type OpenSite struct {
	sitespec.ServiceSite
	// Why says whom it admits, and what to add. It continues a sentence that begins with the site.
	Why reason.Message
}

// OpenSites returns the sites in Swarm.Open that admit more clients than a new one would, sorted by route.
func (sw Swarm) OpenSites() (open []OpenSite) {
	if len(sw.Open) == 0 {
		return nil
	}

	closed := sw.closed().Routes()
	for route, is := range sw.Routes() {
		if why := whyOpen(is, closed[route]); !why.Empty() {
			open = append(open, OpenSite{ServiceSite: is.ServiceSite, Why: why})
		}
	}

	slices.SortFunc(open, func(a, b OpenSite) int { return strings.Compare(a.Route(), b.Route()) })
	return open
}

// closed returns the swarm with today's rules for all routes.
func (sw Swarm) closed() Swarm {
	sw.Open = nil
	return sw
}

// whyOpen compares a route with what it would be by today's rules. The result is empty if there is no difference.
func whyOpen(is, closed *Route) reason.Message {
	const remedy = "give it a guard, or keep it so with the option public, as in `%s`"
	line := reason.Private(publicLine(*is.Site))

	l := Loss{Was: closed}
	for _, g := range guards {
		if closed.has(g) && !is.has(g) {
			l.guards = append(l.guards, g)
		}
	}

	switch {
	case l.guards != nil:
		return reason.Sprintf("is open without the %s of %s, which paths now inherit: "+remedy, l.Options(),
			l.Source().Route(), line)
	case closed.Guards.Clients != is.Guards.Clients:
		return reason.Sprintf("is open to public clients, although its domain is private: "+remedy, line)
	}
	return reason.Message{}
}

// Err returns the refusal to deploy the site as it is.
func (o OpenSite) Err() error {
	return &sitespec.SiteError{Route: o.Route(), Err: reason.Errorf("site %s %s", o.Route(), o.Why)}
}

// OpenAfter returns the routes that stay in state.Cluster.OpenRoutes after a change.
//
// A route that has got the option public, or was removed, stays in the list without any effect. A rollback to the site
// from before the upgrade then opens it again, instead of cutting off its clients.
func OpenAfter(before, after Swarm, change Change) []string {
	if len(before.Open) == 0 {
		return nil
	}

	earlier, later := before.closed().Routes(), after.closed().Routes()
	return slices.DeleteFunc(slices.Clone(before.Open), func(route string) bool {
		was, now := earlier[route], later[route]
		switch {
		case now == nil:
			return false
		case was == nil, was.Public && !now.Public:
			return change != Rollback
		case now.Public:
			return false
		}

		// The first guard above a route is news to it, so that is inherited.
		hasOwnGuard := slices.ContainsFunc(guards, func(g *guard) bool { return now.owns(g) && !was.owns(g) })
		return hasOwnGuard || (now.Guards.Any() && !was.Guards.Any())
	})
}
