package sched

import (
	"slices"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/portrange"
	"github.com/meshswarm/meshswarm/state/sitespec"
)

// readiness returns the ports that a new task of a place must listen on before it counts as running, or nil. Only a
// task that takes over traffic has such ports: from a task that an update or a drain replaces, or from another service.
// So does one that follows the stop of its stack, because its clients are waiting.
func (tf *taskFactory) readiness(s *serviceInfo, p state.Place) *state.Readiness {
	spec := &s.service.Spec
	if s.service.PreStart != nil || s.service.Mode().Job() {
		return nil
	}
	if old := s.stoppedTask(p); old != nil && old.SpecVersion == s.versionFor(p) {
		return s.readinessAfterStop(old)
	}
	if r := s.readinessWhileWaking(p); r != nil {
		return r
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
			return tf.withProbes(s, s.readinessAfter(t, sites, updates), t)
		case serves(t):
			return s.readinessAfter(t, sites, updates)
		case neverReady && t.SpecVersion == s.service.SpecVersion && s.versionFor(p) == t.SpecVersion:
			return t.Readiness // the next attempt
		}
	}
	if updates && len(sites) > 0 {
		return tf.withProbes(s, &state.Readiness{}, s.oldestStale())
	}
	if slices.ContainsFunc(sites, func(s sitespec.Site) bool { return s.Standby }) {
		return &state.Readiness{}
	}
	return nil
}

// readinessAfter is readiness for the successor of a running task. An update must not fail because of one dead route
// among others, and a move must not wait for any.
func (s *serviceInfo) readinessAfter(old *state.Task, sites []sitespec.Site, updates bool) *state.Readiness {
	var r state.Readiness
	listens := state.ObservedOf(old.Status).Listens
	former := s.service.FormerPorts[old.SpecVersion]
	served := slices.ContainsFunc(sites, func(s sitespec.Site) bool { return slices.Contains(listens, former.Site(s)) })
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
	if was := s.revisions[old.SpecVersion]; was != nil && len(listens) > 0 {
		before := portrange.NewIndex(was.Endpoint)
		for _, p := range portrange.Singles(state.PublishedTCP(s.service.Spec.EndpointSpec)) {
			if o, ok := before.Find(p); ok && slices.Contains(listens, uint16(o.TargetPort)) {
				r.Published = append(r.Published, uint16(p.TargetPort))
			}
		}
	}
	if len(sites)+len(r.Published) == 0 {
		return nil
	}
	return &r
}

// readinessAfterStop is readiness for the successor of a task that the stop of its stack has ended. It has to listen
// wherever that task did, also on ports that only other tasks use.
func (s *serviceInfo) readinessAfterStop(old *state.Task) *state.Readiness {
	if old.RunningAt.IsZero() {
		return old.Readiness
	}
	listens := state.ObservedOf(old.Status).Listens
	if len(listens) == 0 {
		return nil
	}

	r := &state.Readiness{Published: listens}
	for _, port := range (state.FormerPorts{}).Sites(s.service.Spec.Labels) {
		if !slices.Contains(listens, port) {
			r.Except = append(r.Except, port)
		}
	}
	return r
}

// readinessWhileWaking is readiness for the next attempt of a start for which clients wait, or nil. Without the ports
// of the last attempt, the new task would count as running at once, and the clients would be let in too early.
func (s *serviceInfo) readinessWhileWaking(p state.Place) *state.Readiness {
	tasks := s.tasksIn(p)
	if s.service.Sleep.Phase != state.SleepWaking || len(tasks) == 0 {
		return nil
	}

	last := tasks[len(tasks)-1]
	if !endedItself(last) || last.SpecVersion != s.versionFor(p) {
		return nil
	}
	return last.Readiness
}

// hadSite reports whether a site is older than the update in progress, if there is one.
func (s *serviceInfo) hadSite(site sitespec.Site, updates bool) bool {
	before := s.service.PreviousSpec
	return !updates || before == nil || slices.ContainsFunc(state.SitesOf(before.Labels), func(o sitespec.Site) bool {
		return o.Route() == site.Route()
	})
}

// withProbes adds to r the routes that a new task of an update has to answer. old is the running task that the update
// compares the new one with. If old is nil, there is no working version to protect, and the task only has to listen.
func (tf *taskFactory) withProbes(s *serviceInfo, r *state.Readiness, old *state.Task) *state.Readiness {
	if r == nil || old == nil || tf.assessor.specCheck(s).upToDate(old) {
		return r
	}
	if inState(s.service, swarm.UpdateStateRollbackStarted) && s.service.PreviousSpec == nil {
		return r // an automatic rollback restores what ran before, however that answered
	}
	for _, site := range state.ProbedSites(s.service.Spec.Labels) {
		if !slices.Contains(r.Except, site.Port) && !s.failsProbe(old, site) {
			r.Probe = append(r.Probe, site.Route())
		}
	}
	return r
}

// failsProbe reports whether a task is known to fail the request for a site, which then proves nothing about its
// successor.
func (s *serviceInfo) failsProbe(t *state.Task, site sitespec.Site) bool {
	return state.ObservedOf(t.Status).Fails(site.Route(), s.service.FormerPorts[t.SpecVersion].Site(site))
}

// oldestStale returns the oldest running task in the places that an update has yet to change, or nil. A new task
// without a predecessor is compared with it. Services without probes need none, and save the search.
func (s *serviceInfo) oldestStale() (oldest *state.Task) {
	if !state.Probes(s.service.Spec.Labels) {
		return nil
	}
	for p := range s.stale {
		for _, t := range s.tasksIn(p) {
			if serves(t) && (oldest == nil || byAge(t, oldest) < 0) {
				oldest = t
			}
		}
	}
	return oldest
}
