package sched

import (
	"cmp"
	"slices"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
)

// taskFactory builds new tasks. Its callers draft them.
type taskFactory struct {
	b        *board
	assessor *assessor

	newID func() string
}

// forPlace returns a task that fills a place outside of an update, with the spec that versionFor chooses.
func (tf *taskFactory) forPlace(s *serviceInfo, p state.Place, desired swarm.TaskState, crashes uint32) *state.Task {
	t := tf.ofCurrentSpec(s, p, desired)
	t.Crashes = crashes
	t.SpecVersion = s.versionFor(p)
	t.Deploy = tf.deployOf(s, t.SpecVersion)
	return t
}

// ofCurrentSpec returns a task with the service's current spec.
func (tf *taskFactory) ofCurrentSpec(s *serviceInfo, p state.Place, desired swarm.TaskState) *state.Task {
	t := &state.Task{
		ID:           tf.newID(),
		ServiceID:    s.id,
		ServiceName:  s.service.Spec.Name,
		SpecVersion:  s.service.SpecVersion,
		Slot:         p.Slot,
		NodeID:       p.NodeID,
		Hostname:     tf.b.hostnameFor(s, p),
		Iteration:    s.iteration(),
		DesiredState: desired,
		Readiness:    tf.readiness(s, p),
		Served:       s.hasServed(p),
		FormerImage:  tf.formerImage(s, p),
		Status:       swarm.TaskStatus{Timestamp: tf.b.now, State: swarm.TaskStateNew, Message: "created"},
	}
	t.CreatedAt = tf.b.now // as the store will set it
	t.StackID, _ = tf.b.view.StackID(s.service.Spec.Labels[state.LabelStack])
	t.Deploy = tf.deployOf(s, t.SpecVersion)
	return t
}

// deployOf returns Task.Deploy for a new task with a version of the service's spec: the deploy that has brought that
// version. A task that scales the service or replaces a crashed one therefore has the number of the others.
func (tf *taskFactory) deployOf(s *serviceInfo, version uint64) int {
	if s.service.Spec.Labels[state.LabelStack] == "" {
		return 0
	}
	if t := s.taskOfVersion(version); t != nil {
		return t.Deploy
	}
	if version != s.service.SpecVersion {
		return 0
	}
	if !inState(s.service, swarm.UpdateStateRollbackStarted) {
		return s.service.Deploy
	}
	// The service still has the number of the deploy whose update is being rolled back.
	before := 0
	for _, p := range s.places {
		for _, t := range p.tasks {
			if t.Deploy < s.service.Deploy {
				before = max(before, t.Deploy)
			}
		}
	}
	return before
}

// versionFor returns the version of the spec with which a place gets a task outside of an update: the current one,
// unless its update is paused. Then it is the last version that started in the place, whose image is available. A place
// where nothing has run takes the newest version that has started in another place. A spec whose hooks have not
// succeeded is never taken.
func (s *serviceInfo) versionFor(p state.Place) uint64 {
	if gate := s.service.PreStart; gate != nil {
		if all := s.tasksIn(p); p.Slot > 0 && len(all) > 0 && all[len(all)-1].DesiredState != swarm.TaskStateRemove {
			return cmp.Or(s.lastStarted(p), gate.Before)
		}
		return gate.Before // what has run in a place that was given up may be much older
	}
	current := s.service.SpecVersion
	if s.service.PausedVersion != current || !inState(s.service, swarm.UpdateStatePaused) {
		return current
	}
	if own := s.lastStarted(p); own != 0 {
		return own
	}
	var newest uint64
	for other := range s.places {
		newest = max(newest, s.lastStarted(other))
	}
	return cmp.Or(newest, current)
}

// lastStarted returns the version of the last task of a place whose container has started, or 0.
func (s *serviceInfo) lastStarted(p state.Place) uint64 {
	for _, t := range slices.Backward(s.tasksIn(p)) {
		started := !t.RunningAt.IsZero() || t.Status.State == swarm.TaskStateFailed ||
			t.Status.State == swarm.TaskStateComplete
		if started && !t.Hook && s.revisions[t.SpecVersion] != nil {
			return t.SpecVersion
		}
	}
	return 0
}

// taskOfVersion returns any task with a version of the spec, or nil. Each run of a job counts by itself, because a
// deploy can run it again unchanged.
func (s *serviceInfo) taskOfVersion(version uint64) *state.Task {
	if s.versions[version] == 0 {
		return nil
	}
	for _, p := range s.places {
		for _, t := range p.tasks {
			if t.SpecVersion == version && t.Iteration == s.iteration() {
				return t
			}
		}
	}
	return nil
}
