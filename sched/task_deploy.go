package sched

import (
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/raft/state"
)

// deployOf returns Task.Deploy for a new task with a version of the service's spec: the deploy that has brought that
// version. A task that scales the service or replaces a crashed one therefore has the number of the others.
func (b *board) deployOf(s *serviceInfo, version uint64) int {
	if s.service.Spec.Labels[state.LabelStack] == "" || !b.reached(state.StackLevel) {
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
