package sched

import (
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
)

// This file has the rules by which a service's hooks depend on the other services of its stack.

// warmUp is how long a service may take to serve after its task has started, such as a database that creates its files.
const warmUp = 90 * time.Second

// tooEarly reports whether a failed hook gets another try, because what it needs may be starting. That is so for a new
// service, and for one whose stack was stopped, unless it has waited until a dependency was healthy.
func (h *hooks) tooEarly(s *serviceInfo, gate state.PreStart, t *state.Task) bool {
	began := s.service.UpdateStatus.StartedAt
	mayBeEarly := gate.Before == 0 || (s.hasStoppedTasks() && !h.stacks.awaitsHealth(s))
	if !mayBeEarly || t.Status.State != swarm.TaskStateFailed || began == nil {
		return false
	}
	if end := h.b.past(*began).Add(updateTimeout(s.service)); !end.After(h.b.now) {
		return false
	}
	for o := range h.stacks.siblings(s) {
		for _, p := range o.places {
			for _, other := range p.tasks {
				if wasWarmingUp(other, t.CreatedAt) {
					return true
				}
			}
		}
	}
	return false
}

// wasWarmingUp reports whether a task that is starting, or running without crashes, may not have been ready for clients
// at the time at.
func wasWarmingUp(t *state.Task, at time.Time) bool {
	if t.DesiredState != swarm.TaskStateRunning || t.Crashes > 0 || !usesNode(t) {
		return false
	}
	return t.RunningAt.IsZero() || t.RunningAt.Add(warmUp).After(at)
}

// migrating reports whether the hooks of an update are in progress. Those of a new service do not count: they may
// need the stack's other services. Neither do those of a stopped one.
func migrating(s *state.Service) bool {
	if s.PreStart == nil || s.PreStart.Failed {
		return false
	}
	isNew := s.PreStart.Before == 0
	return !isNew && s.Stopped.IsZero()
}

// awaitsStack reports whether an update whose hooks have succeeded has to wait for those of another service in its
// stack, so that no task gets a new version before all migrations are done.
func (h *hooks) awaitsStack(s *serviceInfo) bool {
	if !migrating(s.service) {
		return false
	}
	for o := range h.stacks.siblings(s) {
		if migrating(o.service) && o.service.PreStart.Done < len(state.PreStartHooks(&o.service.Spec)) {
			return true
		}
	}
	return false
}

// failStack makes the other updates in the stack roll back, because they wait, or would wait, for the failed hooks of
// s. A hook that is running is not interrupted.
func (h *hooks) failStack(s *serviceInfo) {
	if !migrating(s.service) {
		return
	}
	for o := range h.stacks.siblings(s) {
		if migrating(o.service) && o.service.PreStart.Blocked == "" {
			gate := *o.service.PreStart
			gate.Blocked = s.service.Spec.Name
			h.set(o, &gate)
			h.b.wakeAt(o.id, h.b.now)
		}
	}
}
