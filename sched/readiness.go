package sched

import (
	"slices"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/raft/state"
)

// readiness returns the ports that a new task of a place must listen on before it counts as running, or nil. Only a
// task that takes over traffic has such ports: from a task that an update or a drain replaces, or from another service.
func (b *board) readiness(s *serviceInfo, p state.Place) *state.Readiness {
	spec := &s.service.Spec
	if !b.reached(state.DeployLevel) || s.service.PreStart != nil || s.service.Mode().Job() {
		return nil
	}
	if spec.Labels[state.LabelWeb] == "" && len(state.PublishedTCP(spec.EndpointSpec)) == 0 {
		return nil
	}
	sites := state.SitesOf(spec.Labels)
	aboutToUpdate := len(s.stale) > 0 && !paused(s.service)
	updates := s.service.Rebalance == nil && (aboutToUpdate || rollingOut(s.service))
	for _, t := range slices.Backward(s.tasksIn(p)) {
		neverReady := t.Readiness != nil && t.RunningAt.IsZero()
		switch {
		case t.Status.State == swarm.TaskStateRunning && updates:
			return b.withProbes(s, s.readinessAfter(t, sites, updates), t)
		case serves(t):
			return s.readinessAfter(t, sites, updates)
		case neverReady && t.SpecVersion == s.service.SpecVersion && s.versionFor(p) == t.SpecVersion:
			return t.Readiness // the next attempt
		}
	}
	if updates && len(sites) > 0 {
		return b.withProbes(s, &state.Readiness{}, s.oldestStale())
	}
	if slices.ContainsFunc(sites, func(s state.Site) bool { return s.Standby }) {
		return &state.Readiness{}
	}
	return nil
}

// readinessAfter is readiness for the successor of a running task. An update must not fail because of one dead route
// among others, and a move must not wait for any.
func (s *serviceInfo) readinessAfter(old *state.Task, sites []state.Site, updates bool) *state.Readiness {
	var r state.Readiness
	listens := state.ObservedOf(old.Status).Listens
	former := s.service.FormerPorts[old.SpecVersion]
	served := slices.ContainsFunc(sites, func(s state.Site) bool { return slices.Contains(listens, former.Site(s)) })
	excusesDeadRoutes := served || !updates
	for _, site := range sites {
		keepsPort := site.Port != 0 && former.Site(site) == site.Port
		if !excusesDeadRoutes || !keepsPort || site.Standby {
			continue
		}
		wasDead := !slices.Contains(listens, site.Port) && s.hadSite(site, updates)
		if wasDead && !slices.Contains(r.Except, site.Port) {
			r.Except = append(r.Except, site.Port)
		}
	}
	if was := s.revisions[old.SpecVersion]; was != nil {
		for _, p := range state.PublishedTCP(s.service.Spec.EndpointSpec) {
			if o, ok := state.SamePublished(was.Endpoint, p); ok && slices.Contains(listens, uint16(o.TargetPort)) {
				r.Published = append(r.Published, uint16(p.TargetPort))
			}
		}
	}
	if len(sites)+len(r.Published) == 0 {
		return nil
	}
	return &r
}

// hadSite reports whether a site is older than the update in progress, if there is one.
func (s *serviceInfo) hadSite(site state.Site, updates bool) bool {
	before := s.service.PreviousSpec
	return !updates || before == nil || slices.ContainsFunc(state.SitesOf(before.Labels), func(o state.Site) bool {
		return o.Route() == site.Route()
	})
}

// autoOrder reports whether the leader chooses the order of the service's present update or rollback.
func autoOrder(s *state.Service) bool {
	return state.AutoOrder(&s.Spec, inState(s, swarm.UpdateStateRollbackStarted))
}

// stateless reports whether a prepared task is known to have no data that another task could share or miss.
func (b *board) stateless(s *serviceInfo, t *state.Task) bool {
	r := s.revisions[t.SpecVersion]
	if r == nil || !state.ObservedOf(t.Status).NoVolumes {
		return false
	}
	return state.WhyNotBeside(&r.Spec, r.Endpoint) == "" && !b.hasChangedVolume(r, t)
}

// startsBeside reports whether the automatic order starts the prepared task t while old still runs. If t has got the
// room of old, it has to wait for that.
func (b *board) startsBeside(s *serviceInfo, old, t *state.Task) bool {
	if !autoOrder(s.service) || !b.stateless(s, old) || !b.stateless(s, t) {
		return false
	}
	n := b.node(t.NodeID)
	if old.NodeID != t.NodeID || n.node == nil {
		return true
	}
	has := n.node.Description.Resources
	return len(s.revision().generic) == 0 && n.cpu <= has.NanoCPUs && n.memory <= has.MemoryBytes
}
