package converge

import (
	"fmt"
	"strconv"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
)

// updateJobLines updates the lines of a job, and reports whether it is complete. The texts are those of the docker
// command.
func (w *Watch) updateJobLines(s *snapshot) (done bool) {
	defer w.show.Flush()
	newest := jobTasks(s)
	active, concurrent := 0, 0
	for _, t := range newest {
		switch {
		case t.Status.State == swarm.TaskStateComplete:
			s.running++
		case !Ended(t.Status.State):
			active++
		}
	}
	if job := s.service.Spec.Mode.ReplicatedJob; job != nil {
		s.wanted = orOne(job.TotalCompletions)
		concurrent = min(orOne(job.MaxConcurrent), s.wanted-s.running)
	} else {
		s.wanted = len(newest)
	}
	if w.lines == nil && s.wanted == 0 && s.service.Spec.Mode.GlobalJob != nil {
		w.show.Set("job progress", "waiting for tasks")
		return false
	}
	w.setJobLines(s, newest, active, concurrent)
	w.hint(s, newest)
	return s.running >= s.wanted
}

func (w *Watch) setJobLines(s *snapshot, newest map[state.Place]swarm.Task, active, concurrent int) {
	digits := len(strconv.Itoa(s.wanted))
	w.show.Set("job progress", fmt.Sprintf("%*d out of %d complete %s", digits, s.running, s.wanted,
		bar(s.running, s.wanted)))
	replicated := s.service.Spec.Mode.ReplicatedJob != nil
	if replicated {
		w.show.Set("active tasks", fmt.Sprintf("%d out of %d tasks", active, concurrent))
	}
	first := w.lines == nil
	w.lines = map[state.Place]int{}
	if s.wanted > maxBars {
		return
	}
	for i := 1; first && replicated && i <= s.wanted; i++ {
		w.show.Set(fmt.Sprintf("%d/%d", i, s.wanted), "")
	}
	for _, key := range w.sortedSlots(s, newest) {
		name := s.nodeName(key.NodeID)
		if key.Slot != 0 {
			name = fmt.Sprintf("%d/%d", key.Slot, s.wanted)
		}
		w.show.Set(name, taskLine(newest[key]))
	}
}

// jobTasks returns one task per slot: one that runs or has completed rather than those that failed before it.
func jobTasks(s *snapshot) map[state.Place]swarm.Task {
	newest := map[state.Place]swarm.Task{}
	for _, t := range s.tasks {
		old, there := newest[placeOf(t)]
		if !there || stateRank(t.Status.State) < stateRank(old.Status.State) {
			newest[placeOf(t)] = t
		}
	}
	return newest
}

// orOne returns a number that a job's spec may omit, 1 by default.
func orOne(n *uint64) int {
	if n == nil {
		return 1
	}
	return int(*n)
}
