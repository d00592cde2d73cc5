package sleep

import (
	"slices"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
)

// lastWork returns when the stack last did something besides serving clients. Times in the future are from another
// leader's clock, and do not count.
func (st *stack) lastWork() (last time.Time) {
	note := func(times ...time.Time) {
		for _, t := range times {
			if t.After(last) && !t.After(st.now.Add(maxClockError)) {
				last = t
			}
		}
	}

	for _, d := range st.view.Deploys(st.name) {
		if d.Run != nil {
			note(d.Run.Moved)
		}
	}
	for _, s := range slices.Concat(st.services, st.temporary) {
		note(s.CreatedAt, s.UpdatedAt, s.Sleep.Since, s.Runs.Last.Ended)
		if u := s.UpdateStatus; u != nil && u.CompletedAt != nil {
			note(*u.CompletedAt)
		}
		for _, t := range st.view.TasksByService(s.ID) {
			if t.Hook || s.Mode().Job() || s.HasFinished(t) {
				note(t.AppliedAt)
			} else if t.Crashes > 0 { // it has to show that it lasts
				note(t.RunningAt)
			}
		}
	}
	return last
}

// maxClockError is how far the clocks of two managers may differ before lastWork ignores a time.
const maxClockError = time.Minute

// isAtRest reports whether a stop would interrupt nothing, lose nothing and hide no failure.
func (st *stack) isAtRest() bool {
	if slices.ContainsFunc(st.view.Deploys(st.name), (*state.Deploy).Unfinished) {
		return false
	}

	for _, s := range st.temporary {
		if slices.ContainsFunc(st.view.TasksByService(s.ID), isLive) {
			return false
		}
	}
	return !slices.ContainsFunc(st.services, func(s *state.Service) bool {
		return isChanging(s) || st.isDue(s) || !st.tasksAreAtRest(s) || st.view.PathLostInStop(s) != ""
	})
}

// isChanging reports whether a service is being started, updated or rebalanced, or its update has got stuck.
func isChanging(s *state.Service) bool {
	if !s.Stopped.IsZero() || s.PreStart != nil || s.Rebalance != nil {
		return true
	}

	u := s.UpdateStatus
	return u != nil && u.State != "" && u.State != swarm.UpdateStateCompleted &&
		u.State != swarm.UpdateStateRollbackCompleted
}

// tasksAreAtRest reports whether each of a service's places has a task that runs, or one that has done its work.
func (st *stack) tasksAreAtRest(s *state.Service) bool {
	tasks := st.view.TasksByService(s.ID)
	works := func(t *state.Task) bool { return isLive(t) && (t.Hook || s.Mode().Job() || st.isCommand(s, t)) }
	if slices.ContainsFunc(tasks, works) {
		return false
	}
	if s.Mode().Job() {
		return true
	}

	for _, t := range currentTasks(tasks) {
		hasFailed := t.Status.State == swarm.TaskStateFailed || t.Status.State == swarm.TaskStateRejected
		isGivenUp := hasFailed && !s.Mode().PerNode() // the node of a global service may have left
		if isGivenUp || (t.ShouldRun() && t.Status.State != swarm.TaskStateRunning && !st.isDisplaced(t)) {
			return false
		}
	}
	return true
}

// longestCommand is how long a task that may be a command runs before it counts as a worker.
const longestCommand = time.Hour

// isCommand reports whether a live task is expected to end by itself. A worker that polls a queue looks the same as
// such a command, except that it runs on. Once a sleep has stopped it, its successors do not have to show that again.
func (st *stack) isCommand(s *state.Service, t *state.Task) bool {
	hasRunOn := !t.RunningAt.IsZero() && st.now.Sub(t.RunningAt) >= longestCommand
	if !s.MayBeCommand(t) || hasRunOn {
		return false
	}

	history := st.view.TasksByService(s.ID)
	wasStopped := slices.ContainsFunc(history, func(t *state.Task) bool { return t.Stopped })
	sleepStoppedIt := wasStopped && !s.Sleep.Woken.IsZero()
	return !sleepStoppedIt || slices.ContainsFunc(history, s.HasFinished)
}

// currentTasks returns the tasks that should run, and the last task of each other place that the service still has.
func currentTasks(tasks []*state.Task) (current []*state.Task) {
	last := map[state.Place]*state.Task{}
	filled := map[state.Place]bool{}
	for _, t := range tasks {
		p := t.Place()
		switch {
		case t.Hook:
		case t.ShouldRun():
			current, filled[p] = append(current, t), true
		case last[p] == nil || t.CreatedAt.After(last[p].CreatedAt):
			last[p] = t
		}
	}

	for p, t := range last {
		if !filled[p] && t.DesiredState != swarm.TaskStateRemove {
			current = append(current, t)
		}
	}
	return current
}

// isLive reports whether a task should run, and has not ended.
func isLive(t *state.Task) bool { return t.ShouldRun() && !state.Terminal(t.Status.State) }
