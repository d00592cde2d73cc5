package deploy

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/meshswarm/meshswarm/internal/pointer"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/sitespec"
)

// handover moves routes between the services of a stack without a failed request. The service that takes a route (the
// taker) is deployed with it on standby, while the service that gives it up (the giver) keeps serving it. When the
// taker serves, they change roles. The giver drops the route when its requests have had their grace period.
type handover struct {
	*planner
	moves []routeMove
	// late are the givers that are updated only after the moves, because their new tasks need not serve the routes. A
	// giver that has to be updated earlier keeps its routes in that update.
	late map[string]bool
}

// routeMove is a route that moves from one service to another. site is the giver's site for the route.
type routeMove struct {
	site     sitespec.Site
	from, to string
}

// planHandover finds the routes that move, and sets the sites that their services have until the move. first are the
// services that are deployed before the hooks have succeeded.
func (p *planner) planHandover(first []*listed) *handover {
	h := &handover{planner: p, late: map[string]bool{}}
	for _, s := range p.listed {
		for _, site := range state.SitesOf(s.spec.Labels) {
			if !site.Standby && !serves(state.SitesOf(pointer.Value(s.have).Spec.Labels), site) {
				h.findGivers(site, s.Name)
			}
		}
	}
	for _, s := range p.listed {
		if !h.gives(s.Name) && !h.takes(s.Name) {
			continue
		}
		needed := slices.ContainsFunc(p.listed, func(o *listed) bool { return o != s && s.precedes(o) })
		if !h.takes(s.Name) && !needed && !slices.Contains(first, s) {
			h.late[s.Name] = true
			continue
		}
		sites := state.SitesOf(s.spec.Labels)
		for _, m := range h.moves {
			if m.from == s.Name {
				sites = sitespec.MergeSites(sites, m.site)
			} else if m.to == s.Name {
				sites[indexOfRoute(sites, m.site)].Standby = true
			}
		}
		s.sites = new(sitespec.FormatSites(sites))
	}
	return h
}

func (h *handover) findGivers(site sitespec.Site, to string) {
	for _, old := range h.sw.sorted() {
		name, had := old.Spec.Name, state.SitesOf(old.Spec.Labels)
		i := indexOfRoute(had, site)
		if i < 0 || name == to {
			continue
		}
		s := h.byName[name]
		dropsRoute := s != nil && !serves(state.SitesOf(s.spec.Labels), site)
		if dropsRoute || slices.Contains(h.removed, old) {
			had[i].Default = had[i].Default && site.Default // the giver may have another default host by then
			h.moves = append(h.moves, routeMove{site: had[i], from: name, to: to})
		}
	}
}

func indexOfRoute(sites []sitespec.Site, of sitespec.Site) int {
	return slices.IndexFunc(sites, func(s sitespec.Site) bool { return s.Route() == of.Route() })
}

// serves reports whether sites have the route of a site, and not on standby.
func serves(sites []sitespec.Site, site sitespec.Site) bool {
	i := indexOfRoute(sites, site)
	return i >= 0 && !sites[i].Standby
}

func (h *handover) gives(service string) bool {
	return slices.ContainsFunc(h.moves, func(m routeMove) bool { return m.from == service })
}

func (h *handover) takes(service string) bool {
	return slices.ContainsFunc(h.moves, func(m routeMove) bool { return m.to == service })
}

// addSteps adds the steps that complete the moves.
func (h *handover) addSteps() {
	if len(h.moves) == 0 {
		return
	}
	h.steps = append(h.steps, h.announcement())
	given := map[string][]sitespec.Site{}
	for _, m := range h.moves {
		m.site.Standby = true
		given[m.from] = append(given[m.from], m.site)
	}
	set := func(name string, sites []sitespec.Site) {
		h.steps = append(h.steps, state.DeployStep{Do: SetSites, Kind: KindService, Name: name,
			Sites: new(sitespec.FormatSites(sites))})
	}
	givers := slices.Sorted(maps.Keys(given))
	var grace time.Duration
	for _, name := range givers {
		old := h.sw.Services[name].Spec
		if s := h.byName[name]; s != nil { // a service that is removed drains its tasks
			grace = max(grace, *cmp.Or(old.TaskTemplate.ContainerSpec.StopGracePeriod, new(state.DefaultStopGrace)))
			if s.sites != nil {
				old = NextSpec(*s.spec, nil, s.sites)
			}
		}
		set(name, sitespec.MergeSites(state.SitesOf(old.Labels), given[name]...))
	}
	for _, s := range h.listed {
		if h.takes(s.Name) {
			set(s.Name, sitespec.MergeSites(state.SitesOf(s.spec.Labels), given[s.Name]...))
		}
	}
	h.steps = append(h.steps, state.DeployStep{Do: Gate, Delay: grace})
	for _, name := range givers {
		if s := h.byName[name]; s != nil && !h.late[name] {
			set(name, state.SitesOf(s.spec.Labels))
		}
	}
}

// announcement returns the step that waits until the updates of all services that take or give routes are complete.
func (h *handover) announcement() state.DeployStep {
	step := state.DeployStep{Do: Move, Kind: KindSite}
	await := func(service string) {
		if c := (state.Condition{Service: service, Is: converged}); !slices.Contains(step.After, c) {
			step.After = append(step.After, c)
		}
	}
	var routes, ways []string
	for _, m := range h.moves {
		routes = append(routes, m.site.Route())
		if way := "from " + m.from + " to " + m.to; !slices.Contains(ways, way) {
			ways = append(ways, way)
		}
		await(m.to)
		if giver := h.stepOf(m.from); giver != nil && giver.Do == Update {
			await(m.from)
		}
	}
	step.Name, step.Why = strings.Join(routes, ", "), strings.Join(ways, ", ")+", once that serves"
	return step
}
