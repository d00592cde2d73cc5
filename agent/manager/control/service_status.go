package control

import (
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
)

// finished reports whether a service has finished: all of its tasks have ended, and no new ones will start. The leader
// shuts a task down, and creates its replacement according to the restart policy, in the same change.
func finished(v state.View, s *state.Service) bool {
	if !s.Stopped.IsZero() {
		return false
	}
	newest := map[state.Place]*state.Task{}
	for _, t := range v.TasksByService(s.ID) {
		if !state.Terminal(t.Status.State) {
			return false
		}
		if old := newest[t.Place()]; !t.Hook && (old == nil || t.Version.Index > old.Version.Index) {
			newest[t.Place()] = t
		}
	}
	wanted := uint64(1) // at least, for a service with a task on each node
	switch m := s.Spec.Mode; {
	case m.Replicated != nil && m.Replicated.Replicas != nil:
		wanted = *m.Replicated.Replicas
	case m.ReplicatedJob != nil && m.ReplicatedJob.TotalCompletions != nil:
		wanted = *m.ReplicatedJob.TotalCompletions
	case m.ReplicatedJob != nil && m.ReplicatedJob.MaxConcurrent != nil:
		wanted = *m.ReplicatedJob.MaxConcurrent
	}
	if wanted == 0 || uint64(len(newest)) < wanted {
		return false // scaled to 0, which is not finished, or still starting
	}
	if s.Rebalance != nil || state.Scheduled(&s.Spec) {
		return false // more tasks will follow
	}
	for _, t := range newest {
		if t.SpecVersion != s.SpecVersion || ofOtherIteration(s, t) {
			return false // an update will replace it
		}
		completedJob := s.JobStatus != nil && t.Status.State == swarm.TaskStateComplete
		if state.Rank(t.DesiredState) < state.Rank(swarm.TaskStateShutdown) && !completedJob {
			return false // the leader has not handled its end yet
		}
	}
	return true
}

// ofOtherIteration reports whether a task belongs to another run of a job than the present one.
func ofOtherIteration(s *state.Service, t *state.Task) bool {
	return s.JobStatus != nil && t.Iteration != s.JobStatus.JobIteration.Index
}

// serviceStatus counts the tasks for `service ls`. For a job, only the present iteration counts, and the desired number
// is at most what is still to be completed: a completed job has 0.
func serviceStatus(v state.View, s *state.Service) *swarm.ServiceStatus {
	st := &swarm.ServiceStatus{}
	last := map[string]*state.Task{} // of each node
	for _, t := range v.TasksByService(s.ID) {
		if t.Hook || ofOtherIteration(s, t) {
			continue
		}
		switch {
		case t.Status.State == swarm.TaskStateComplete:
			st.CompletedTasks++
		case t.Status.State == swarm.TaskStateRunning && t.ShouldRun() && !unreachable(v, t):
			st.RunningTasks++
		}
		if l := last[t.NodeID]; l == nil || isLater(t, l) {
			last[t.NodeID] = t
		}
	}
	switch m := s.Spec.Mode; state.ModeOf(m) {
	case state.ModeReplicated:
		st.DesiredTasks = *m.Replicated.Replicas
	case state.ModeReplicatedJob:
		left := *m.ReplicatedJob.TotalCompletions - min(st.CompletedTasks, *m.ReplicatedJob.TotalCompletions)
		st.DesiredTasks = min(*m.ReplicatedJob.MaxConcurrent, left)
	default:
		for _, t := range last {
			if shouldHaveRun(t) {
				st.DesiredTasks++
			}
		}
	}
	if s.Idle() || s.IsStopped() {
		st.DesiredTasks = 0
	}
	return st
}

// isLater reports whether a task has changed after another. Within one commit, the task that should run is the later.
func isLater(t, other *state.Task) bool {
	if t.Version.Index == other.Version.Index {
		return t.ShouldRun()
	}
	return t.Version.Index > other.Version.Index
}

// shouldHaveRun reports whether a node's last task of a service should run, or has permanently failed where one should
// run.
func shouldHaveRun(t *state.Task) bool {
	switch t.Status.State {
	case swarm.TaskStateComplete:
		return false
	case swarm.TaskStateFailed, swarm.TaskStateRejected:
		return !t.Evicted && t.DesiredState != swarm.TaskStateRemove
	}
	return t.ShouldRun()
}

// Replicas returns how many tasks of a service should run, and how many do. Tasks that have done their work and are not
// started again count for neither.
func Replicas(v state.View, s *state.Service) (desired, running uint64) {
	st := serviceStatus(v, s)
	if s.JobStatus == nil && st.CompletedTasks > 0 && finished(v, s) {
		st.DesiredTasks -= min(st.DesiredTasks, st.CompletedTasks)
	}
	return st.DesiredTasks, st.RunningTasks
}
