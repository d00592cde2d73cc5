package sched

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
)

// serviceInfo is a service with its tasks. The service is nil if it was deleted and something of it is left.
type serviceInfo struct {
	id        string
	service   *state.Service
	revisions map[uint64]*revisionInfo
	versions  map[uint64]int // the number of tasks by revision
	places    map[state.Place]*placeInfo
	tasks     int
	// updating is set by the updater during a rollout. The board then also marks places whose tasks start to run.
	updating bool

	// The state of the places (see assess), so that the time for reconciling a service is proportional to what has
	// changed.
	touched     map[state.Place]struct{} // places that have changed since their last check
	recent      map[state.Place]struct{} // places that were checked during this reconciliation
	all         bool                     // every place has to be checked
	counts      [occupancies]int         // the number of places by occupancy
	stale       map[state.Place]struct{} // places that an update has to change
	differences map[uint64]difference    // of each revision from the current one, until the service changes
	moving      set                      // tasks that a rebalance replaces
	lowest      int                      // there is no free slot below (jobs)

}

// placeInfo has a service's tasks in a place, which is a numbered slot or a node.
type placeInfo struct {
	tasks     []*state.Task // oldest first; never changed in place
	occupancy occupancy     // as it was counted
	told      string        // the task whose status reports the delay
}

// occupancy is the state of a place, according to its current task.
type occupancy int

const (
	vacant   occupancy = iota // nothing
	occupied                  // a task that runs or should run
	finished                  // a job's task that completed
	spent                     // the last task, which has ended and is not replaced
	occupancies
)

// tasksIn returns the tasks of a place, oldest first.
func (s *serviceInfo) tasksIn(p state.Place) []*state.Task {
	if i := s.places[p]; i != nil {
		return i.tasks
	}
	return nil
}

// occupancy returns the last computed occupancy of a place.
func (s *serviceInfo) occupancy(p state.Place) occupancy {
	if i := s.places[p]; i != nil {
		return i.occupancy
	}
	return vacant
}

// currentTasks returns the tasks that represent a place: those that should run, or the last one if it is not replaced.
func (s *serviceInfo) currentTasks(p state.Place) []*state.Task {
	if p == state.HookPlace {
		return nil
	}
	tasks := s.tasksIn(p)
	var out []*state.Task
	for _, t := range tasks {
		if live(t) {
			out = append(out, t)
		}
	}
	for len(out) == 0 && len(tasks) > 0 && tasks[len(tasks)-1].DesiredState == swarm.TaskStateRemove {
		tasks = tasks[:len(tasks)-1] // such as the replacement of a task that was adopted
	}
	if len(out) == 0 && len(tasks) > 0 && s.lasting(tasks[len(tasks)-1]) {
		return tasks[len(tasks)-1:]
	}
	return out
}

// lasting reports whether a place's last task still counts as its current task although it has ended: it has completed
// its job, its stack was stopped, or the restart policy allows no successor.
func (s *serviceInfo) lasting(t *state.Task) bool {
	if t.Iteration != s.iteration() {
		return false
	}
	if done(t) {
		return true
	}
	hasEnded := t.DesiredState == swarm.TaskStateShutdown || t.Unreachable
	return hasEnded && (t.Stopped || !s.shouldRestart(t))
}

// removed reports whether the service is deleted, or is about to be.
func (s *serviceInfo) removed() bool { return s.service == nil || s.service.PendingDelete }

// goal returns the desired state of the service's tasks when nothing delays them.
func (s *serviceInfo) goal() swarm.TaskState {
	if s.service.Mode().Job() {
		return swarm.TaskStateComplete
	}
	return swarm.TaskStateRunning
}

// iteration returns the job's current iteration, and 0 for a service that is not a job.
func (s *serviceInfo) iteration() uint64 {
	if s.service == nil || s.service.JobStatus == nil || !s.service.Mode().Job() {
		return 0
	}
	return s.service.JobStatus.JobIteration.Index
}

// touch marks a place to be checked.
func (s *serviceInfo) touch(p state.Place) { mark(&s.touched, p) }

// mark adds to a set of places, which most services never need.
func mark(set *map[state.Place]struct{}, p state.Place) {
	if *set == nil {
		*set = map[state.Place]struct{}{}
	}
	(*set)[p] = struct{}{}
}

// recheckAll marks all places to be checked again.
func (s *serviceInfo) recheckAll(now *state.Service) {
	s.all = true
	s.differences, s.moving = nil, nil
	s.lowest = 0
	if now != nil && now.Rebalance != nil {
		s.moving = make(set, len(now.Rebalance.Tasks))
		for _, id := range now.Rebalance.Tasks {
			s.moving[id] = struct{}{}
		}
	}
}

// comparePlaces orders by slot, then by node.
func comparePlaces(a, b state.Place) int {
	return cmp.Or(cmp.Compare(a.Slot, b.Slot), cmp.Compare(a.NodeID, b.NodeID))
}

// sortedPlaces returns the places of m in order.
func sortedPlaces[V any](m map[state.Place]V) []state.Place {
	return slices.SortedFunc(maps.Keys(m), comparePlaces)
}

// awaitsProbes reports whether a change of a task has news of its ports or probes for the update in progress.
func (s *serviceInfo) awaitsProbes(old, t *state.Task) bool {
	if s == nil || !s.updating || s.service == nil {
		return false
	}
	if old.Reasons != t.Reasons && s.isUpButUseless(t) {
		return true
	}
	return state.Probes(s.service.Spec.Labels) && !slices.Equal(old.Status.PortStatus.Ports, t.Status.PortStatus.Ports)
}

// holdsRuns reports whether the service's tasks are held at READY until their node has prepared them. A task that is
// lost before its release has certainly not started, so another can take its place without repeating the run. Once it
// is released, the leader cannot know. The tasks of a global job have no other node to go to.
func (s *serviceInfo) holdsRuns() bool {
	return state.Scheduled(&s.service.Spec) && s.service.Mode() == state.ModeReplicatedJob
}

// unprepared reports whether a held task of a run still waits for its node's report.
func (s *serviceInfo) unprepared(t *state.Task) bool {
	return s.holdsRuns() && state.Rank(t.Status.State) < state.Rank(swarm.TaskStateReady)
}

func (s *serviceInfo) awaitsHooks() bool {
	return s.service.PreStart != nil && !s.service.PreStart.Failed
}

// replicas returns the number of tasks of a replicated service.
func replicas(s *state.Service) int {
	m := s.Spec.Mode.Replicated
	if m == nil || m.Replicas == nil {
		return 1
	}
	return int(min(*m.Replicas, math.MaxInt32))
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

// updateConfig returns the spec's configuration for updates, or for rollbacks during one, with Swarm's defaults.
func updateConfig(s *state.Service) swarm.UpdateConfig {
	c := swarm.UpdateConfig{Parallelism: 1}
	given := s.Spec.UpdateConfig
	if inState(s, swarm.UpdateStateRollbackStarted) {
		given = s.Spec.RollbackConfig
	}
	if given != nil {
		c = *given
	}
	if c.Monitor == 0 {
		c.Monitor = state.DefaultMonitor
	}
	if c.FailureAction == "" {
		c.FailureAction = swarm.UpdateFailureActionPause
	}
	return c
}

// updateTimeout returns how long a new task of an update may take until it runs.
func updateTimeout(s *state.Service) time.Duration { return state.UpdateTimeout(s.Spec.Labels) }

// inState reports whether the service's update is in one of these states.
func inState(s *state.Service, states ...swarm.UpdateState) bool {
	return s.UpdateStatus != nil && slices.Contains(states, s.UpdateStatus.State)
}

// rollingOut reports whether the service's status is that of an update or a rollback in progress.
func rollingOut(s *state.Service) bool {
	return inState(s, swarm.UpdateStateUpdating, swarm.UpdateStateRollbackStarted)
}

// paused reports whether the service's update waits for the next update of the service. A rebalance that was requested
// since continues.
func paused(s *state.Service) bool {
	if !inState(s, swarm.UpdateStatePaused, swarm.UpdateStateRollbackPaused) {
		return false
	}
	at := s.UpdateStatus.StartedAt
	return s.Rebalance == nil || at == nil || !s.Rebalance.Requested.After(*at)
}

// rebalancesItself reports whether the service is rebalanced automatically.
func rebalancesItself(s *state.Service) bool {
	return s != nil && s.Spec.Labels[state.LabelRebalance] == state.RebalanceAuto
}

// stoppedTask returns the last task of a place if the stop of its stack has ended it, and it still needs a successor.
// Otherwise it returns nil. A task that completed its work while it was being stopped needs none.
func (s *serviceInfo) stoppedTask(p state.Place) *state.Task {
	tasks := s.currentTasks(p)
	if len(tasks) != 1 || !tasks[0].Stopped {
		return nil
	}
	t := tasks[0]
	if t.Status.State == swarm.TaskStateComplete && !s.shouldRestart(t) {
		return nil
	}
	return t
}

// hasStoppedTasks reports whether a place of the service still waits for its first task since the stack has started.
func (s *serviceInfo) hasStoppedTasks() bool {
	for p := range s.places {
		if s.stoppedTask(p) != nil {
			return true
		}
	}
	return false
}
