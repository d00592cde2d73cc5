package sched

import (
	"slices"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
)

// orchestrator reconciles the services that have changed or are due. It calls the parts that create and end tasks, in
// the order of reconcile.
type orchestrator struct {
	b          *board
	draft      *draft
	assessor   *assessor
	allocator  *allocator
	seeder     *seeder
	updater    *updater
	hooks      *hooks
	runs       *runs
	adopter    *adopter
	restarter  *restarter
	scaler     *scaler
	stopper    *stopper
	rebalancer *rebalancer
}

// run reconciles the services that have changed or are due.
func (o *orchestrator) run() {
	b := o.b
	o.allocator.wakeBlocked()
	o.stopper.wakeWaiting()
	for _, id := range sorted(b.toReconcile.services) {
		s := b.services[id]
		if s == nil {
			continue
		}
		o.draft.together()
		if s.service != nil && b.isSetAside(s.service) {
			o.maintain(s)
			continue
		}
		o.reconcile(s)
		o.draft.together()
		o.expire(s)
	}
	clear(b.toReconcile.services)
}

// reconcile changes a service's tasks as its spec requires. It handles only the places that have changed or are due.
func (o *orchestrator) reconcile(s *serviceInfo) {
	if s.service == nil && o.reconcileSingle(s) {
		return
	}
	if s.removed() {
		o.removeAll(s)
		return
	}
	o.allocator.service(s)
	if s.revision() == nil {
		return
	}
	if !s.service.Stopped.IsZero() && o.stopper.whileStopped(s) {
		return
	}
	// Unreachable tasks come first, because the scheduler would put a replacement beside its task.
	for _, p := range o.assessor.placesToCheck(s) {
		o.adopter.revisit(s, p)
		o.seeder.stopSharers(s, p)
	}
	if o.hooks.step(s) {
		return // the spec has changed
	}
	m := s.service.Mode()
	scheduled := state.Scheduled(&s.service.Spec)
	awaitsStack := s.service.Sleep.Phase == state.SleepWaking // a run is like a client
	if scheduled && (awaitsStack || o.runs.isInherited(s)) {
		return
	}
	places := slices.DeleteFunc(o.assessor.placesToCheck(s), func(p state.Place) bool { return p == state.HookPlace })
	clear(s.recent)
	switch {
	case scheduled:
		o.runs.retire(s, places)
	case m.Job():
		o.scaler.endEarlierIterations(s, places)
	case o.updater.watch(s, places):
		return // the spec has changed
	}
	for _, p := range places {
		o.restarter.restart(s, p)
		o.stopper.resume(s, p)
	}
	o.assessor.assess(s)
	switch {
	case s.service.PreStart != nil && s.service.PreStart.Before == 0: // no spec may run yet
	case s.awaitsHooks() && s.hasStoppedTasks(): // see resume
	case m == state.ModeReplicated:
		o.updater.beginWithoutTasks(s)
		o.scaler.scale(s, places)
	case m == state.ModeReplicatedJob:
		o.scaler.fillJob(s)
	default:
		o.scaler.reconcileNodes(s, places)
	}
	o.assessor.assess(s)
	if !m.Job() {
		o.updater.step(s, places)
	}
	for _, p := range sortedPlaces(s.recent) {
		o.restarter.release(s, p)
	}
	o.assessor.assess(s)
	if !m.Job() {
		o.rebalancer.vacate(s)
	}
	if m == state.ModeReplicated {
		o.rebalancer.step(s)
	} else if scheduled {
		o.runs.step(s)
	}
}

// maintain is reconcile for a service that is set aside. It restarts and scales tasks, which needs no change of the
// service itself.
func (o *orchestrator) maintain(s *serviceInfo) {
	hasLastingTasks := !s.service.Mode().Job() && s.service.Stopped.IsZero() && s.service.PreStart == nil
	if o.b.isFrozen(s.service) || s.removed() || s.revision() == nil || !hasLastingTasks {
		return
	}
	places := slices.DeleteFunc(o.assessor.placesToCheck(s), func(p state.Place) bool { return p == state.HookPlace })
	clear(s.recent)
	for _, p := range places {
		o.adopter.revisit(s, p)
		o.restarter.restart(s, p)
	}
	o.assessor.assess(s)
	if s.service.Mode() == state.ModeReplicated {
		o.scaler.scale(s, places)
	} else {
		o.scaler.reconcileNodes(s, places)
	}
	o.assessor.assess(s)
	for _, p := range sortedPlaces(s.recent) {
		o.restarter.release(s, p)
	}
	o.assessor.assess(s)
}

// removeAll removes the tasks of a removed service.
func (o *orchestrator) removeAll(s *serviceInfo) {
	o.forget(s)
	o.b.toReap.services[s.id] = struct{}{}
	for _, p := range o.assessor.placesToCheck(s) {
		o.scaler.removePlace(s, p)
		for _, t := range s.tasksIn(p) { // also the history
			i := o.b.tasks[t.ID]
			o.b.unqueue(i)
			o.b.queue(i)
		}
	}
	clear(s.touched)
}

// forget drops what the parts remember about a removed service.
func (o *orchestrator) forget(s *serviceInfo) {
	o.updater.endRollout(s)
	o.rebalancer.forget(s)
}

// reconcileSingle removes a task without a service once it has ended, because it has no successor and needs no history.
// Such a task belongs to a standalone container. The result reports whether s is the entry of such a task.
func (o *orchestrator) reconcileSingle(s *serviceInfo) bool {
	found := false
	for _, p := range sortedPlaces(s.places) {
		for _, t := range s.tasksIn(p) {
			found = found || t.Single()
			if t.Single() && state.Terminal(t.Status.State) {
				o.draft.together()
				o.draft.setDesired(t, swarm.TaskStateRemove)
			}
		}
	}
	if found {
		clear(s.touched)
	}
	return found
}

// temporaryLife is how long a service with state.LabelTemporary outlasts its last command, so that an admin can read
// the output that its client has missed.
const temporaryLife = time.Hour

// expire removes a temporary service that its client has left behind. One that somebody has given sites stays, because
// other sites may rely on their guards.
func (o *orchestrator) expire(s *serviceInfo) {
	if s.removed() || s.service.Spec.Labels[state.LabelTemporary] == "" || s.service.Sites() != nil {
		return
	}
	b := o.b
	used := b.past(s.service.CreatedAt)
	for _, p := range s.places {
		for _, t := range p.tasks {
			if live(t) {
				return
			}
			used = later(used, b.endOf(t))
		}
	}
	if end := used.Add(temporaryLife); end.After(b.now) {
		b.wakeAt(s.id, end)
		return
	}
	c := *s.service
	c.PendingDelete = true
	o.draft.put(&c)
	o.forget(s) // the reaper may delete the service in this pass
	b.wakeAt(s.id, b.now)
}
