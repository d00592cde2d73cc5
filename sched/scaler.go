package sched

import (
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
)

// scaler creates and removes tasks until a service or job has as many as its mode requires.
type scaler struct {
	b        *board
	draft    *draft
	assessor *assessor
	ranker   *ranker
	factory  *taskFactory
	adopter  *adopter
}

// scale adds slots with the lowest free numbers, or removes the surplus ones.
func (sc *scaler) scale(s *serviceInfo, changed []state.Place) {
	have := len(s.places) - s.counts[vacant]
	want := replicas(s.service)
	switch {
	case have < want:
		for slot, missing := 1, want-have; missing > 0; slot++ {
			p := state.Place{Slot: slot}
			if s.occupancy(p) != vacant {
				continue
			}
			sc.draft.together()
			sc.draft.put(sc.factory.forPlace(s, p, swarm.TaskStateRunning, 0))
			missing--
		}
		sc.assessor.assess(s)
	case have > want:
		occupancy := make(map[state.Place][]*state.Task, have)
		for p, i := range s.places {
			if i.occupancy != vacant {
				occupancy[p] = s.currentTasks(p)
			}
		}
		for _, p := range sc.ranker.surplus(s, occupancy, have-want) {
			sc.removePlace(s, p)
		}
		sc.assessor.assess(s)
	}
	for _, p := range changed { // leftovers of slots without a current task
		if s.occupancy(p) == vacant {
			sc.removePlace(s, p)
		}
	}
}

// fillJob creates the tasks that a replicated job may have now: as many as may run concurrently, until enough have
// completed. A slot without attempts left is not tried again.
func (sc *scaler) fillJob(s *serviceInfo) {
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
		sc.draft.together()
		sc.draft.put(sc.factory.forPlace(s, p, desired, 0))
		n--
	}
}

// endEarlierIterations removes the tasks of a job's earlier iterations. Those of a replicated job that have ended stay
// as history, with their logs.
func (sc *scaler) endEarlierIterations(s *serviceInfo, places []state.Place) {
	keepsHistory := s.service.Mode() == state.ModeReplicatedJob && sc.b.history(s) != 0
	for _, p := range places {
		for _, t := range s.tasksIn(p) {
			if t.Iteration == s.iteration() {
				continue
			}

			sc.draft.together()
			if keepsHistory && state.Terminal(t.Status.State) {
				sc.draft.setDesired(t, swarm.TaskStateShutdown)
			} else {
				sc.draft.setDesired(t, swarm.TaskStateRemove)
			}
		}
	}
}

// removePlace removes a place: all its tasks have to end, and its history no longer counts.
func (sc *scaler) removePlace(s *serviceInfo, p state.Place) {
	for _, t := range s.tasksIn(p) {
		sc.draft.together()
		sc.draft.setDesired(t, swarm.TaskStateRemove)
	}
}
