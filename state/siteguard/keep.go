package siteguard

import (
	"slices"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state/sitespec"
)

// Keep returns after with the guards that it would lose. It changes only the sites of the services that mayChange
// selects, so Losses may remain: those of other services' sites, after a service has been removed.
//
// A site gets the guards that it would lose as options of its own. A guarded URL that would fall to a wider site gets
// its own site in that service. If neither is possible, the sites above the URL stay as they were.
func Keep(before, after Swarm, change Change, mayChange func(service string) bool) Swarm {
	after = after.clone()
	k := keeper{before: before, after: after, mayChange: mayChange}

	// Each URL is corrected at most once in each way, so this ends.
	added, reverted := map[string]bool{}, map[string]bool{}
	for hasChanged := true; hasChanged; {
		hasChanged = false
		var corrected []Loss
		for _, l := range Losses(before, after, change) {
			mayInherit := slices.ContainsFunc(corrected, func(c Loss) bool { return covers(c.Host, c.Path, l) })
			switch {
			case mayInherit:
				continue
			case !added[l.URL()] && k.canAdd(l):
				added[l.URL()] = true
				k.add(l)
			case !reverted[l.URL()]:
				reverted[l.URL()] = true
				k.revert(l)
			default:
				continue
			}

			corrected = append(corrected, l)
			hasChanged = true
		}
	}
	return after
}

// KeepInRollback gives the previous spec of a service the guards that a rollback to it would take from any URL. It
// returns what would have been lost, and the notes of KeepClosed.
func KeepInRollback(before Swarm, previous *swarm.ServiceSpec) (losses []Loss, notes []string) {
	after := before.With(previous)
	losses = Losses(before, after, Rollback)
	if losses != nil {
		after = Restore(before, after, after, func(service string) bool { return service == previous.Name })
		SetSites(previous, after.Services[previous.Name].Sites)
	}
	return losses, KeepClosed(before, after, previous)
}

// covers reports whether a site with this host and path is at or above the URL of a loss.
func covers(host, path string, l Loss) bool {
	isHost := host == l.Host || host == wildcardOf(l.Host)
	return isHost && isWithin(l.Path, path)
}

// keeper is the state of Keep. It changes the map of after.
type keeper struct {
	before, after Swarm
	mayChange     func(service string) bool
}

func (k keeper) canAdd(l Loss) bool {
	for _, g := range l.guards {
		isOfOtherStack := g.source(l.Was.Guards).Stack != l.Now.Stack // its secret or service is not ours to name
		if isOfOtherStack || (g != allow && l.Now.Redirect != "") {
			return false
		}
	}
	return k.mayChange(l.Now.Service)
}

// add gives the URL of a loss its guards, in the service that serves it.
func (k keeper) add(l Loss) {
	site := *l.Now.Site
	if site.Route() != l.URL() {
		site = siteAt(l)
		site.Standby = l.Was.Service != l.Now.Service // the other service may still claim the route
	}
	for _, g := range l.guards {
		g.copy(&site, g.source(l.Was.Guards).Site)
	}

	if l.guards == nil { // its domain was private
		site.Public = false
	}

	// A password that was sent only over HTTPS must not travel in clear.
	if site.HTTP && !l.Was.HTTP && l.Was.Host == site.Host {
		site.HTTP = false
		site.Cert, site.Key = l.Was.Cert, l.Was.Key
	}

	s := k.after.Services[l.Now.Service]
	s.Sites = sitespec.MergeSites(slices.Clone(s.Sites), site)
	k.after.Services[l.Now.Service] = s
}

// revert undoes the change of all sites at and above the URL of a loss.
func (k keeper) revert(l Loss) {
	for name, s := range k.after.Services {
		if !k.mayChange(name) {
			continue
		}

		isAbove := func(site sitespec.Site) bool { return covers(site.Host, site.Path, l) }
		sites := slices.DeleteFunc(slices.Clone(s.Sites), isAbove)
		for _, was := range k.before.Services[name].Sites {
			if isAbove(was) {
				was.Default = was.Default && slices.ContainsFunc(s.Sites, func(o sitespec.Site) bool {
					return o.Default && o.Host == was.Host // another host may be the default by now
				})
				sites = append(sites, was)
			}
		}

		s.Sites = sites
		k.after.Services[name] = s
	}
}
