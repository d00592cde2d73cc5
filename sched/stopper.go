package sched

import (
	"maps"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
)

// stopper ends the tasks of a stopped stack, and resumes them when it starts.
type stopper struct {
	b        *board
	draft    *draft
	order    *startOrder
	stacks   *stackOrder
	assessor *assessor
	factory  *taskFactory
	updater  *updater
	hooks    *hooks
	runs     *runs

	awaitingTurn set // services that wait for others of their stack
}

// The API marks all services of a stack as stopped, or as starting, in one change. The leader then ends or resumes the
// tasks of each service when its turn has come (stackOrder). An ended task keeps its place (state.Task.Stopped),
// so its successor has the same slot and finds the same data.

// wakeWaiting marks the services that wait for others of their stack. They are checked in each pass.
func (sp *stopper) wakeWaiting() {
	maps.Copy(sp.b.toReconcile.services, sp.awaitingTurn)
	clear(sp.awaitingTurn)
}

// whileStopped takes the place of reconcile for a service of a stopped stack. It returns false if the service's turn to
// start has come.
func (sp *stopper) whileStopped(s *serviceInfo) bool {
	if s.service.Starting && sp.stacks.startAwaits(s) == "" {
		sp.start(s)
		return false
	}
	sp.updater.endRollout(s)
	sp.assessor.placesToCheck(s)
	sp.assessor.assess(s)
	for _, t := range s.tasksIn(state.HookPlace) {
		if t.OneOff && live(t) {
			sp.hooks.oneOff(s, sp.b.tasks[t.ID])
		} else if liveOrUnreachable(t) { // it runs again when the service starts
			sp.draft.together()
			sp.draft.setDesired(t, swarm.TaskStateShutdown)
		}
	}
	if s.service.Starting || sp.stacks.stopAwaits(s) != "" {
		sp.awaitingTurn[s.id] = struct{}{}
		return true
	}
	if state.Scheduled(&s.service.Spec) {
		sp.runs.suspend(s)
	} else {
		sp.stopTasks(s)
	}
	sp.assessor.assess(s)
	clear(s.recent)
	return true
}

// stopTasks ends the tasks of a service. A task that has just ended, and would not be restarted, gets no successor when
// the stack starts, either.
func (sp *stopper) stopTasks(s *serviceInfo) {
	for _, p := range sortedPlaces(s.places) {
		for _, t := range s.tasksIn(p) {
			if t.Hook || !liveOrUnreachable(t) {
				continue
			}
			c := *t
			c.Stopped = !endedItself(t) || s.shouldRestart(t)
			sp.draft.together()
			sp.draft.setDesired(&c, swarm.TaskStateShutdown)
		}
	}
}

// start makes a stopped service an ordinary one again. The times that its schedule has missed get no run, unless
// the stack was asleep. The time of the stop does not count for an update in progress.
func (sp *stopper) start(s *serviceInfo) {
	c := *s.service
	c.Stopped, c.Starting = time.Time{}, false
	if state.Scheduled(&c.Spec) && c.Sleep.Woken.IsZero() {
		c.Runs.Schedule, c.Runs.Checked = c.Spec.Labels[state.LabelSchedule], sp.b.now
	}
	if rollingOut(&c) {
		status := *c.UpdateStatus
		status.StartedAt = new(sp.b.now)
		c.UpdateStatus = &status
	}
	sp.draft.together()
	sp.draft.put(&c)
}

// resume gives a place a task again after its stack has started. If hooks are due, it waits for their outcome, so that
// the version before them does not start for a moment.
func (sp *stopper) resume(s *serviceInfo, p state.Place) {
	if s.stoppedTask(p) == nil || s.awaitsHooks() {
		return
	}
	if p.NodeID != "" && sp.assessor.coverage(s, p.NodeID) != wanted {
		return
	}
	desired := s.goal()
	if sp.order.stopping(s, p) {
		desired = swarm.TaskStateReady // until release
	}
	sp.draft.together()
	sp.draft.put(sp.factory.forPlace(s, p, desired, 0))
}
