package sched

import (
	"slices"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/internal/reason"
	"github.com/meshswarm/meshswarm/raft/state"
)

// The API marks all services of a stack as stopped, or as starting, in one change. The leader then ends or resumes the
// tasks of each service when its turn has come (stopped_order.go). An ended task keeps its place (state.Task.Stopped),
// so its successor has the same slot and finds the same data.

// runInterrupted is the error of a scheduled run that the stop of its stack has ended.
const runInterrupted = "its stack was stopped"

// whileStopped takes the place of reconcile for a service of a stopped stack. It returns false if the service's turn to
// start has come.
func (o *orchestrator) whileStopped(s *serviceInfo) bool {
	b := o.b
	if s.service.Starting && b.startAwaits(s) == "" {
		o.start(s)
		return false
	}
	s.rollout = nil
	o.places(s)
	b.assess(s)
	for _, t := range s.tasksIn(state.HookPlace) {
		if t.OneOff && live(t) {
			hooks{o.updater}.oneOff(s, b.tasks[t.ID])
		} else if liveOrUnreachable(t) { // it runs again when the service starts
			b.together()
			b.setDesired(t, swarm.TaskStateShutdown)
		}
	}
	if s.service.Starting || b.stopAwaits(s) != "" {
		b.awaitingTurn[s.id] = struct{}{}
		return true
	}
	if state.Scheduled(&s.service.Spec) {
		o.runs.suspend(s)
	} else {
		o.stopTasks(s)
	}
	b.assess(s)
	clear(s.recent)
	return true
}

// stopTasks ends the tasks of a service. One that has just ended for good gets no successor later, either.
func (o *orchestrator) stopTasks(s *serviceInfo) {
	for _, p := range sortedPlaces(s.places) {
		for _, t := range s.tasksIn(p) {
			if t.Hook || !liveOrUnreachable(t) {
				continue
			}
			c := *t
			c.Stopped = !endedItself(t) || s.shouldRestart(t)
			o.b.together()
			o.b.setDesired(&c, swarm.TaskStateShutdown)
		}
	}
}

// suspend ends the current run of a scheduled job, and plans no further one.
func (r *runs) suspend(s *serviceInfo) {
	c := *s.service
	c.Runs.Next = time.Time{}
	isOver := s.counts[occupied] == 0 && s.counts[finished]+s.counts[spent] > 0
	if run := &c.Runs.Current; run.Exists() && run.Error == "" && !isOver {
		run.Error = runInterrupted
	}
	if c.Runs.Current.Exists() {
		r.watch(s, &c.Runs, 0)
	}
	if !equal(c.Runs, s.service.Runs) {
		r.b.together()
		r.b.put(&c)
	}
	r.retire(s, slices.DeleteFunc(sortedPlaces(s.places), func(p state.Place) bool { return p == state.HookPlace }))
}

// start makes a stopped service an ordinary one again. The times that its schedule has missed get no run, and the time
// of the stop does not count for an update in progress.
func (o *orchestrator) start(s *serviceInfo) {
	c := *s.service
	c.Stopped, c.Starting = time.Time{}, false
	if state.Scheduled(&c.Spec) {
		c.Runs.Schedule, c.Runs.Checked = c.Spec.Labels[state.LabelSchedule], o.b.now
	}
	if rollingOut(&c) {
		status := *c.UpdateStatus
		status.StartedAt = new(o.b.now)
		c.UpdateStatus = &status
	}
	o.b.together()
	o.b.put(&c)
}

// stoppedTask returns the last task of a place if that waits for a successor since its stack was stopped, or nil. A
// task that has done its work while it was told to stop needs none.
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

func (s *serviceInfo) awaitsHooks() bool {
	return s.service.PreStart != nil && !s.service.PreStart.Failed
}

// resume gives a place a task again after its stack has started. If hooks are due, it waits for their outcome, so that
// the version before them does not start for a moment.
func (o *orchestrator) resume(s *serviceInfo, p state.Place) {
	b := o.b
	if s.stoppedTask(p) == nil || s.awaitsHooks() {
		return
	}
	if p.NodeID != "" && b.coverage(s, p.NodeID) != wanted {
		return
	}
	desired := s.goal()
	if b.stopping(s, p) {
		desired = swarm.TaskStateReady // until release
	}
	b.together()
	b.put(o.newTask(s, p, desired, 0))
}

// explainStopped replaces the reasons for the tasks of a stopped service.
func (b *board) explainStopped(e *explanation, s *serviceInfo) {
	why := "its stack is stopped"
	if s.service.Starting {
		why = "starts after " + b.startAwaits(s)
		if b.startAwaits(s) == "" {
			why = "starting"
		}
	} else if dependent := b.stopAwaits(s); dependent != "" {
		why = "stops after service " + dependent
	}
	e.Tasks = nil
	e.addTask(TaskExplanation{}, reason.Public(why))
}
