package sched

import (
	"cmp"
	"math"
	"slices"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/raft/state"
)

// replicas returns the number of tasks of a replicated service.
func replicas(s *state.Service) int {
	m := s.Spec.Mode.Replicated
	if m == nil || m.Replicas == nil {
		return 1
	}
	return int(min(*m.Replicas, math.MaxInt32))
}

// scale adds slots with the lowest free numbers, or removes the surplus ones.
func (o *orchestrator) scale(s *serviceInfo, changed []state.Place) {
	have := len(s.places) - s.counts[vacant]
	want := replicas(s.service)
	switch {
	case have < want:
		for slot, missing := 1, want-have; missing > 0; slot++ {
			p := state.Place{Slot: slot}
			if s.occupancy(p) != vacant {
				continue
			}
			o.b.together()
			o.b.put(o.newTask(s, p, swarm.TaskStateRunning, 0))
			missing--
		}
		o.b.assess(s)
	case have > want:
		occupancy := make(map[state.Place][]*state.Task, have)
		for p, i := range s.places {
			if i.occupancy != vacant {
				occupancy[p] = s.currentTasks(p)
			}
		}
		for _, p := range o.b.surplus(s, occupancy, have-want) {
			o.removePlace(s, p)
		}
		o.b.assess(s)
	}
	for _, p := range changed { // leftovers of slots without a current task
		if s.occupancy(p) == vacant {
			o.removePlace(s, p)
		}
	}
}

// idle returns 0 for a place with a running task, and otherwise 1.
func idle(tasks []*state.Task) int {
	if slices.ContainsFunc(tasks, func(t *state.Task) bool { return t.Status.State == swarm.TaskStateRunning }) {
		return 0
	}
	return 1
}

// complete creates the tasks that a replicated job may have now: as many as may run concurrently, until enough have
// completed. A slot without attempts left is not tried again.
func (o *orchestrator) complete(s *serviceInfo) {
	if s.service.Idle() {
		return
	}
	atOnce, total := jobSize(s.service)
	running := s.counts[occupied]
	over := s.counts[finished] + s.counts[spent]
	n := min(atOnce-running, total-over-running)
	s.lowest = max(s.lowest, 1)
	for ; n > 0 && s.lowest <= total; s.lowest++ {
		p := state.Place{Slot: s.lowest}
		if s.occupancy(p) != vacant {
			continue
		}
		desired := s.goal()
		if s.holdsRuns() {
			desired = swarm.TaskStateReady // until release
		}
		o.b.together()
		o.b.put(o.newTask(s, p, desired, 0))
		n--
	}
}

// jobSize returns how many tasks of a replicated job may run concurrently, and how many have to complete.
func jobSize(s *state.Service) (atOnce, total int) {
	j := s.Spec.Mode.ReplicatedJob
	clip := func(n *uint64, fallback int) int {
		if n == nil {
			return fallback
		}
		return int(min(*n, math.MaxInt32))
	}
	atOnce = cmp.Or(clip(j.MaxConcurrent, 1), 1)
	return atOnce, clip(j.TotalCompletions, atOnce)
}

// retire removes the tasks of a job's earlier iterations.
func (o *orchestrator) retire(s *serviceInfo, places []state.Place) {
	for _, p := range places {
		for _, t := range s.tasksIn(p) {
			if t.Iteration != s.iteration() {
				o.b.together()
				o.b.setDesired(t, swarm.TaskStateRemove)
			}
		}
	}
}
