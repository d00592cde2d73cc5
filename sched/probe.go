package sched

import (
	"maps"
	"slices"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/internal/reason"
	"github.com/meshswarm/meshswarm/raft/state"
)

// withProbes adds to r the routes that a new task of an update has to answer. old is the running task that the update
// compares it with. Without one there is no working version to protect, and the task only has to listen.
func (b *board) withProbes(s *serviceInfo, r *state.Readiness, old *state.Task) *state.Readiness {
	if r == nil || old == nil {
		return r
	}
	if !b.reached(state.RunLevel) || b.specCheck(s).upToDate(old) {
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
func (s *serviceInfo) failsProbe(t *state.Task, site state.Site) bool {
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

// serves reports whether a task gets new requests.
func serves(t *state.Task) bool {
	return live(t) && t.Status.State == swarm.TaskStateRunning
}

// awaitsProbes reports whether a change of a task has news of its ports or probes for the update in progress.
func (s *serviceInfo) awaitsProbes(old, t *state.Task) bool {
	if s == nil || s.rollout == nil || s.service == nil {
		return false
	}
	return state.Probes(s.service.Spec.Labels) && !slices.Equal(old.Status.PortStatus.Ports, t.Status.PortStatus.Ports)
}

// dropProbes frees a new task from the requests that its predecessor has failed since the task was created. An update
// that turns probes on begins before the old tasks have had their first.
func (u *updater) dropProbes(s *serviceInfo, t *state.Task) {
	if t.Readiness == nil || len(t.Readiness.Probe) == 0 {
		return
	}
	routes := slices.Clone(t.Readiness.Probe)
	for _, old := range s.tasksIn(t.Place()) {
		if old.Status.State != swarm.TaskStateRunning {
			continue
		}
		for _, site := range state.ProbedSites(s.service.Spec.Labels) {
			if s.failsProbe(old, site) {
				routes = slices.DeleteFunc(routes, func(route string) bool { return route == site.Route() })
			}
		}
	}
	if len(routes) < len(t.Readiness.Probe) {
		c := t.Clone()
		c.Readiness.Probe = routes
		u.b.put(c)
	}
}

// heldVersions returns the revisions whose tasks stay, and keep the former port of a site until they answer on its new
// one.
func (s *serviceInfo) heldVersions() (versions []uint64) {
	if !state.Probes(s.service.Spec.Labels) {
		return nil
	}
	for version := range s.service.FormerPorts {
		if compare(s.revisions[version], s.revision()) != different {
			versions = append(versions, version)
		}
	}
	return versions
}

// movePorts gives the sites their new ports if all tasks that stay answer there. Otherwise it returns why it has not.
func (u *updater) movePorts(s *serviceInfo) (whyNot reason.Message) {
	held := s.heldVersions()
	if len(held) == 0 {
		return reason.Message{}
	}
	for _, p := range sortedPlaces(s.places) {
		for _, t := range s.tasksIn(p) {
			if !serves(t) || !slices.Contains(held, t.SpecVersion) {
				continue
			}
			former := s.service.FormerPorts[t.SpecVersion]
			if why := state.ObservedOf(t.Status).WhyPortsStay(s.service.Spec.Labels, former); !why.Empty() {
				return reason.Sprintf("task %s %s", t.ID, why).With(reason.Reason{Code: reason.TaskFailed, ID: t.ID})
			}
		}
	}
	u.b.together()
	c := *s.service
	c.FormerPorts = maps.Clone(c.FormerPorts)
	for _, version := range held {
		delete(c.FormerPorts, version)
	}
	u.b.put(&c)
	return reason.Message{}
}

// awaitPorts fails the update if the sites still have their former ports after its timeout. They keep those, so the
// update cannot complete, whatever its failure action is.
func (u *updater) awaitPorts(s *serviceInfo, r *rollout, c swarm.UpdateConfig, whyNot reason.Message) {
	if r.portsAwaited.IsZero() {
		r.portsAwaited = u.b.now
	}
	from := r.portsAwaited
	if began := s.service.UpdateStatus.StartedAt; began != nil {
		from = later(from, *began) // another change of a port continues the same rollout
	}
	timeout := updateTimeout(s.service)
	if at := u.b.informed(from.Add(timeout)); at.After(u.b.now) {
		u.b.wakeAt(s.id, at)
		return
	}
	what := reason.Sprintf("a site's new port, which was not ready after %s: %s", timeout, whyNot)
	if !u.failure(s, r, c, what) {
		u.pause(s, dueTo("update paused", what))
	}
}
