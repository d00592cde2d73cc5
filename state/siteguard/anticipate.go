package siteguard

import (
	"slices"

	"github.com/meshswarm/meshswarm/state/sitespec"
)

// Anticipate corrects one step of a stack's deploy, from before to after, so that its paths have the guards of the
// deploy's target. A deploy may change a path long before the site above it, or long after.
//
// A new or changed site gets the guards that it will inherit from its own stack as options of its own. In a Step, an
// open path that will inherit nothing gets the option public instead of a guard that it would have only in passing.
func Anticipate(before, after, target Swarm, change Change, stack string) Swarm {
	if !target.HasGuards() {
		return after
	}

	earlier, present, later := before.table(), after.Routes(), target.Routes()
	after = after.clone()
	for name, s := range after.Services {
		if s.Stack != stack {
			continue
		}

		s.Sites = slices.Clone(s.Sites)
		for i, site := range s.Sites {
			is, will := present[site.Route()], later[site.Route()]
			isServed := will != nil && will.Service == name && is.Service == name
			if !isServed || site.Port == 0 || site.Path == "" {
				continue
			}

			if !slices.Contains(before.Services[name].Sites, site) {
				inheritEarly(&s.Sites[i], is, will)
			}
			if change == Step && isGuardedInPassing(earlier.find(site.Host, site.Path), is, will) {
				s.Sites[i].Public = true
			}
		}
		after.Services[name] = s
	}
	return after
}

// inheritEarly gives a site the guards that its route will have from its own stack, and does not have yet.
func inheritEarly(site *sitespec.Site, is, will *Route) {
	for _, g := range guards {
		if from := g.source(will.Guards); from != nil && from.Stack == is.Stack && !is.has(g) {
			g.copy(site, from.Site)
		}
	}
}

// isGuardedInPassing reports whether a path would get a guard in a step, or be made to keep one, that it will not have
// in the end. was has served its URL before the step, and may be nil.
func isGuardedInPassing(was, is, will *Route) bool {
	if will.inherits() || will.Guards.Exempt || will.Guards.Clients != sitespec.AnyClients {
		return false
	}

	if was != nil && was.Route() == is.Route() {
		return !was.Guards.Any() && is.inherits()
	}

	wouldKeep := was != nil && slices.ContainsFunc(guards, func(g *guard) bool { return was.has(g) && !will.has(g) })
	return *is.Site == *will.Site && (is.inherits() || wouldKeep)
}

// inherits reports whether the route has a guard from another site.
func (r *Route) inherits() bool {
	return slices.ContainsFunc(guards, func(g *guard) bool { return r.has(g) && !r.owns(g) })
}
