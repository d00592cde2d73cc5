package sched

import (
	"slices"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/internal/reason"
	"github.com/meshswarm/meshswarm/raft/state"
)

// When several services share a changed volume that started with a checkout's files, the first one to be updated brings
// the new files for all. The others are stopped before that. Their replacements start when the files are in place, or,
// in a deploy, when it is their turn to get the new version.

// stopSharers stops the tasks for which a task in the place waits on its node, except those that its update replaces.
func (o *orchestrator) stopSharers(s *serviceInfo, p state.Place) {
	for _, t := range s.tasksIn(p) {
		if !awaitsOldTasks(t) {
			continue
		}
		o.b.wakePlace(s.id, p, o.b.now.Add(pollInterval)) // another task may start there meanwhile
		waiting := o.b.tasks[t.ID]
		if !o.b.canClearWay(waiting) {
			continue
		}
		for _, old := range o.b.withOlderFiles(waiting) {
			if live(old.Task) && (old.ServiceID != s.id || t.Hook) {
				o.updater.suspend(old)
			}
		}
	}
}

// canClearWay reports whether all tasks that t waits for may be stopped. Until then, the others go on serving.
func (b *board) canClearWay(t *taskInfo) bool {
	stopsOwn := t.Hook || b.service(t.ServiceID).rollout != nil
	return !slices.ContainsFunc(b.withOlderFiles(t), func(old *taskInfo) bool {
		staysOwn := old.ServiceID == t.ServiceID && !stopsOwn
		return live(old.Task) && (staysOwn || b.endsByItself(old))
	})
}

// endsByItself reports whether a task is a hook, a one-off command or a job's.
func (b *board) endsByItself(t *taskInfo) bool {
	if t.Hook || t.OneOff {
		return true
	}
	s := b.service(t.ServiceID).service
	return s == nil || s.Mode().Job()
}

// suspend stops a task, and gives it a replacement of the same version that is held at READY.
func (u *updater) suspend(t *taskInfo) {
	s := u.b.service(t.ServiceID)
	u.b.together()
	u.b.setDesired(t.Task, swarm.TaskStateShutdown)
	if slices.ContainsFunc(s.tasksIn(t.Place()), func(next *state.Task) bool { return u.b.replaces(s, next, t.Task) }) {
		return
	}
	next := newTask(u.b, u.newID(), s, t.Place(), swarm.TaskStateReady)
	next.SpecVersion, next.Deploy = t.SpecVersion, t.Deploy
	u.b.put(next)
}

// awaitsRuns reports whether a prepared task lets its predecessor go on, because it could not start before a job or a
// one-off command has ended.
func (o *orchestrator) awaitsRuns(s *serviceInfo, t *state.Task) bool {
	next := o.b.tasks[t.ID]
	for _, old := range o.b.withOlderFiles(next) {
		if live(old.Task) && o.b.endsByItself(old) {
			o.hold(s, t, reason.Sprintf("waits to update the files in volume %s until task %s of service %s has ended",
				updatedVolume(o.b.nodes[t.NodeID].node, next.rev, old.rev), old.ID, old.ServiceName))
			return true
		}
	}
	return false
}

// awaitsFiles reports whether a task that is held at READY would be in the way of another service's files, or would
// start with them although a deploy is about to replace it.
func (o *orchestrator) awaitsFiles(s *serviceInfo, t *state.Task) bool {
	b := o.b
	r := s.revisions[t.SpecVersion]
	if !r.hasSeeds() {
		return false
	}
	n := b.lastNode(s, t)
	if n == nil {
		return false
	}
	var bringers []*revisionInfo
	for _, id := range sorted(n.tasks) {
		if other := n.tasks[id]; other.ServiceID != s.id && awaitsOldTasks(other.Task) && b.canClearWay(other) {
			bringers = append(bringers, other.rev)
		}
	}
	for _, other := range append(bringers, b.deployedBefore(s, r)...) {
		if other == nil {
			continue
		}
		if volume := updatedVolume(n.node, other, r); volume != "" {
			o.hold(s, t, reason.Sprintf("waits while the files in volume %s are updated", volume))
			return true
		}
	}
	return false
}

// lastNode returns a task's node or, if it has none yet, its predecessor's. It returns nil if neither has one.
func (b *board) lastNode(s *serviceInfo, t *state.Task) *nodeInfo {
	id := t.NodeID
	for _, earlier := range slices.Backward(s.tasksIn(t.Place())) {
		if id == "" {
			id = earlier.NodeID
		}
	}
	if n := b.nodes[id]; n != nil && n.node != nil {
		return n
	}
	return nil
}

// deployedBefore returns the revisions that a deploy in progress has given to other services, if it is going to give
// s other seeds than r has.
func (b *board) deployedBefore(s *serviceInfo, r *revisionInfo) (deployed []*revisionInfo) {
	d := b.deployInProgress(s)
	if d == nil {
		return nil
	}
	i := slices.IndexFunc(d.Services, func(o state.DeployedService) bool { return o.Spec.Name == s.service.Spec.Name })
	if i < 0 || state.SameSeeds(&d.Services[i].Spec.TaskTemplate, &r.Spec) {
		return nil
	}
	for other := range b.siblings(s) {
		isChanged := func(c state.ServiceChange) bool { return c.Name == other.service.Spec.Name }
		if slices.ContainsFunc(d.Run.Changes, isChanged) {
			deployed = append(deployed, other.revision())
		}
	}
	return deployed
}

// hold says why a task stays at READY, and has its place checked again.
func (o *orchestrator) hold(s *serviceInfo, t *state.Task, why reason.Message) {
	o.b.wakePlace(s.id, t.Place(), o.b.now.Add(pollInterval))
	if t.Status.State == swarm.TaskStateReady && t.Status.Err != why.String() {
		o.b.together()
		o.b.setStatus(t, t.Status.State, t.StatusMessage(), why)
	}
}
