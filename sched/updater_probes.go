package sched

import (
	"maps"
	"slices"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

// dropProbes removes from a new task's readiness the probes that its predecessor has failed since the task was created.
// An update that turns probes on begins before the old tasks have been probed.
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
		u.draft.put(c)
	}
}

// heldVersions returns the revisions whose tasks the update does not replace, but which still get a site's requests on
// its former port until they answer on the new one.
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
	u.draft.together()
	c := *s.service
	c.FormerPorts = maps.Clone(c.FormerPorts)
	for _, version := range held {
		delete(c.FormerPorts, version)
	}
	u.draft.put(&c)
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
