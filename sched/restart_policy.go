package sched

import (
	"slices"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
)

const (
	// leastStop is how long a replacement waits at least until its predecessor has stopped.
	leastStop = time.Minute
	// stopMargin is how much longer than the grace periods draining and stopping may take.
	stopMargin = 30 * time.Second
)

// stopTimeout returns how long a replacement waits until a task of the revision has stopped: the longest time that the
// node may need.
func (i *revisionInfo) stopTimeout() time.Duration {
	grace := state.DefaultStopGrace
	if i != nil && i.Spec.ContainerSpec != nil && i.Spec.ContainerSpec.StopGracePeriod != nil {
		grace = *i.Spec.ContainerSpec.StopGracePeriod
	}
	return max(leastStop, 2*grace+stopMargin)
}

// shouldRestart reports whether the restart policy allows another task after t.
//
// Attempts are counted in the history: they are the tasks of the same place and revision that ended by themselves. So
// the loss of a node does not count as an attempt, and a new leader has the same number.
func (s *serviceInfo) shouldRestart(t *state.Task) bool {
	if t.Status.State == swarm.TaskStateComplete && s.service != nil && s.service.Mode().Job() {
		return false
	}
	if s.hasRunOnce(t) {
		return false
	}
	r := s.revisions[t.SpecVersion]
	if r == nil || r.Spec.RestartPolicy == nil {
		return true
	}
	switch r.Spec.RestartPolicy.Condition {
	case swarm.RestartPolicyConditionNone:
		return false
	case swarm.RestartPolicyConditionOnFailure:
		if t.Status.State == swarm.TaskStateComplete {
			return false
		}
	}
	limit := r.maxAttempts()
	if limit == 0 || !endedItself(t) {
		return true
	}
	var from time.Time // the window does not include the policy's own delays
	window := r.Spec.RestartPolicy.Window
	limited := window != nil && *window > 0
	if limited {
		from = endedAt(t).Add(-*window)
	}
	var attempts uint64
	for _, p := range slices.Backward(s.tasksIn(t.Place())) {
		if byAge(p, t) >= 0 || !sameRun(p, t) || !isAttempt(p) {
			continue
		}
		if limited {
			from = from.Add(-r.restartDelay())
			if endedAt(p).Before(from) {
				break
			}
		}
		attempts++
	}
	return attempts < limit
}

// hasRunOnce reports whether a task has done the work of a service that is no server. A later site makes it one.
func (s *serviceInfo) hasRunOnce(t *state.Task) bool {
	if t.Status.State != swarm.TaskStateComplete || s.service == nil {
		return false
	}
	return t.RanOnce() && state.MayExit(&s.service.Spec)
}

// hasServed reports whether a task of a place has turned out to be a server, if its service leaves that open.
func (s *serviceInfo) hasServed(p state.Place) bool {
	if s.service.Spec.Labels[state.LabelMayFinish] == "" {
		return false
	}
	return slices.ContainsFunc(s.tasksIn(p), func(t *state.Task) bool { return t.Served })
}

// isAttempt reports whether a task of the history counts towards the limit of restart attempts.
func isAttempt(t *state.Task) bool { return endedItself(t) && t.DesiredState != swarm.TaskStateRemove }

// sameRun reports whether two tasks have the same spec, and belong to the same iteration of a job.
func sameRun(a, b *state.Task) bool {
	return a.SpecVersion == b.SpecVersion && a.Iteration == b.Iteration
}
