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
	for _, o := range sw.legacyOpenings() {
		routes = append(routes, o.Route)
	}
	return routes
}

// Opening is a site or a published port that admits more clients than today's rules allow. The leader refuses new ones.
// Those from before an upgrade stay open, as errors in status, until their next deploy.
type Opening struct {
	Service, Stack string
	// Route is the site's, or "" for a published port.
	Route string
	// Why says whom it admits, and what to add. It continues a sentence that begins with the site, or for a published
	// port with the service.
	Why reason.Message

	// legacy is set for a route in Swarm.Open, and bypass for the others.
	legacy *sitespec.Site
	bypass bypass
}

// Openings returns at most one opening for each site and published port.
func (sw Swarm) Openings() []Opening {
	all := sw.legacyOpenings()
	if !sw.HasGuardedPorts() {
		return all
	}

	isListed := map[*sitespec.Site]bool{}
	for _, o := range all {
		isListed[o.legacy] = true
	}

	sw.eachService(func(name string, p servicePorts) {
		for _, b := range p.bypasses() {
			o := Opening{Service: name, Stack: p.Stack, bypass: b}
			switch {
			case b.site == nil:
				o.Why = b.whyPublished()
			case isListed[b.site.Site]:
				continue
			default:
				isListed[b.site.Site] = true
				o.Route = b.site.Route()
				o.Why = b.whySite(sw.Pools)
			}
			all = append(all, o)
		}
	})
	return all
}

// NewOpenings returns the openings that a change is to blame for, so that an old one blocks no other change. A rollback
// may also take back a public or a 0.0.0.0, because that opens nothing.
func NewOpenings(before, after Swarm, change Change) []Opening {
	all := after.Openings()
	if all == nil {
		return nil
	}

	earlier, present := before.Openings(), before.table()
	return slices.DeleteFunc(all, func(o Opening) bool {
		switch {
		case o.legacy != nil:
			return change == Rollback || slices.Contains(before.Services[o.Service].Sites, *o.legacy)
		case change == Rollback:
			return before.portsOf(o.Service, present).isOpenAt(o.bypass)
		}
		return slices.ContainsFunc(earlier, o.isSame)
	})
}

func (o Opening) isSame(other Opening) bool {
	isSameWay := o.Route == other.Route && o.bypass.published.PublishedPort == other.bypass.published.PublishedPort
	return isSameWay && o.Service == other.Service && o.bypass.to.Port == other.bypass.to.Port
}

// legacyOpenings returns the sites in Swarm.Open that admit more clients than a new one would, sorted by route.
func (sw Swarm) legacyOpenings() (open []Opening) {
	if len(sw.Open) == 0 {
		return nil
	}

	closed := sw.closed().Routes()
	for route, is := range sw.Routes() {
		if why := whyOpen(is, closed[route]); !why.Empty() {
			open = append(open, Opening{Service: is.Service, Stack: is.Stack, Route: route, Why: why, legacy: is.Site})
		}
	}

	slices.SortFunc(open, func(a, b Opening) int { return strings.Compare(a.Route, b.Route) })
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

// Err returns the refusal to deploy the site or port as it is.
func (o Opening) Err() error {
	if o.Route == "" {
		return reason.Errorf("service %s %s", o.Service, o.Why)
	}
	return &sitespec.SiteError{Route: o.Route, Err: reason.Errorf("site %s %s", o.Route, o.Why)}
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
