package sched

import (
	"cmp"
	"slices"
	"time"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

// This file has the rules by which an update takes the rest of its deploy into account.

// firstTries is how often a task may crash while another service starts, as in a first deploy.
const firstTries = 3

// getsAnotherTry reports whether the update waits for the successor of a task that has crashed, because the task may
// have needed another service of its deploy that was still starting.
func (u *updater) getsAnotherTry(s *serviceInfo, t *state.Task, c swarm.UpdateConfig) bool {
	hasCrashed := t.Status.State == swarm.TaskStateFailed && t.StatusErr().Code != reason.NeverHealthy
	if !hasCrashed || c.FailureAction == swarm.UpdateFailureActionContinue || !s.shouldRestart(t) {
		return false
	}
	tries := t.Crashes + 1
	started := cmp.Or(t.RunningAt, endedAt(t))
	nextTry := endedAt(t).Add(s.revisions[t.SpecVersion].restartAfter(tries))
	for other, o := range u.stacks.startedWith(s) {
		if !wasWarmingUp(o, t.CreatedAt) && !isAboutToStart(o) {
			continue
		}
		wasStarting := o.RunningAt.IsZero() || o.RunningAt.After(started)
		switch {
		case tries < firstTries:
			return true
		case wasStarting && endedAt(t).Before(other.expectedBy(o)):
			return true
		case u.mayStillWarmUp(s, other, o) && nextTry.Before(o.RunningAt.Add(warmUp)):
			return true
		}
	}
	return false
}

// isAboutToStart reports whether a task that follows no crash has not run yet.
func isAboutToStart(t *state.Task) bool { return t.Crashes == 0 && t.RunningAt.IsZero() }

// expectedBy returns until when other services allow for a task that does not run yet. The time is limited, because
// the task may in turn be waiting for them.
func (s *serviceInfo) expectedBy(t *state.Task) time.Time {
	return t.CreatedAt.Add(warmUp + s.healthCheck().StartPeriod)
}

// healthCheck returns the health check in the service's spec, or the zero value.
func (s *serviceInfo) healthCheck() (check container.HealthConfig) {
	if c := s.service.Spec.TaskTemplate.ContainerSpec; c != nil && c.Healthcheck != nil {
		check = *c.Healthcheck
	}
	return check
}

// mayStillWarmUp reports whether the running task t of a server may be unable to serve a client yet: it has data to
// load, and nothing has shown that it is ready. Another part of the same application is no server, unless the client
// depends on it.
func (u *updater) mayStillWarmUp(client, server *serviceInfo, t *state.Task) bool {
	test := server.healthCheck().Test
	hasCheck := len(test) > 0 && test[0] != "NONE"
	if t.RunningAt.IsZero() || t.Readiness != nil || hasCheck {
		return false
	}
	if haveSameImage(&client.service.Spec, &server.service.Spec) && !u.stacks.dependsOn(client, server) {
		return false
	}
	if len(state.WritableMounts(&server.service.Spec.TaskTemplate)) > 0 {
		return true
	}
	n := u.b.nodes[t.NodeID]
	return n != nil && n.node != nil && u.order.keepsUnnamed(n, t)
}

// neighborsReady returns when the last of the services that s may need became ready. That is now while one is starting,
// a dependency is down, or a hook or job of the deploy is running.
func (u *updater) neighborsReady(s *serviceInfo) (at time.Time) {
	b := u.b
	for other, t := range u.stacks.startedWith(s) {
		switch {
		case t.DesiredState == swarm.TaskStateComplete:
			return b.now
		case !t.RunningAt.IsZero():
			at = later(at, b.past(t.RunningAt))
		case t.Crashes == 0 && !other.isUpButUseless(t) && b.now.Before(other.expectedBy(t)):
			return b.now
		}
	}
	for _, c := range state.Dependencies(u.stacks.stackHistory(s))[s.service.Spec.Name] {
		other := u.stacks.sibling(s, c.Service)
		if other != nil && !c.Optional && !other.isServed() && other.hasReplica(underway) {
			return b.now
		}
	}
	return at
}

// isServed reports whether any replica of the service is running.
func (s *serviceInfo) isServed() bool { return s.hasReplica(serves) }

func (s *serviceInfo) hasReplica(is func(*state.Task) bool) bool {
	for at, p := range s.places {
		if at != state.HookPlace && slices.ContainsFunc(p.tasks, is) {
			return true
		}
	}
	return false
}
