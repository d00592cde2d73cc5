package sched

import (
	"slices"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

// seeder stops and holds tasks while a node updates the files in a volume that started with a checkout's files.
type seeder struct {
	b        *board
	draft    *draft
	stacks   *stackOrder
	assessor *assessor
	factory  *taskFactory
}

// When several services share a changed volume that started with a checkout's files, the first one to be updated brings
// the new files for all. The others are stopped before that. Their replacements start when the files are in place, or,
// in a deploy, when it is their turn to get the new version.

// stopSharers stops the tasks on a node that keep a task of the place from updating its volume's files. The service's
// own old tasks are left to its update, unless the waiting task is a hook.
func (sd *seeder) stopSharers(s *serviceInfo, p state.Place) {
	for _, t := range s.tasksIn(p) {
		if !awaitsOldTasks(t) {
			continue
		}
		sd.b.wakePlace(s.id, p, sd.b.now.Add(pollInterval)) // another task may start there meanwhile
		waiting := sd.b.tasks[t.ID]
		if !sd.canClearWay(waiting) {
			continue
		}
		for _, old := range sd.withOlderFiles(waiting) {
			if live(old.Task) && (old.ServiceID != s.id || t.Hook) {
				sd.suspend(old)
			}
		}
	}
}

// canClearWay reports whether all tasks that t waits for may be stopped. Until then, the others go on serving.
func (sd *seeder) canClearWay(t *taskInfo) bool {
	stopsOwn := t.Hook || sd.b.service(t.ServiceID).updating
	return !slices.ContainsFunc(sd.withOlderFiles(t), func(old *taskInfo) bool {
		staysOwn := old.ServiceID == t.ServiceID && !stopsOwn
		return live(old.Task) && (staysOwn || sd.endsByItself(old))
	})
}

// endsByItself reports whether a task is a hook, a one-off command or a job's.
func (sd *seeder) endsByItself(t *taskInfo) bool {
	if t.Hook || t.OneOff {
		return true
	}
	s := sd.b.service(t.ServiceID).service
	return s == nil || s.Mode().Job()
}

// suspend stops a task, and gives it a replacement of the same version that is held at READY.
func (sd *seeder) suspend(t *taskInfo) {
	s := sd.b.service(t.ServiceID)
	sd.draft.together()
	sd.draft.setDesired(t.Task, swarm.TaskStateShutdown)
	replacesIt := func(next *state.Task) bool { return sd.assessor.replaces(s, next, t.Task) }
	if slices.ContainsFunc(s.tasksIn(t.Place()), replacesIt) {
		return
	}
	next := sd.factory.ofCurrentSpec(s, t.Place(), swarm.TaskStateReady)
	next.SpecVersion, next.Deploy = t.SpecVersion, t.Deploy
	sd.draft.put(next)
}

// awaitsRuns reports whether a prepared task has to wait for a hook, a job or a one-off command that uses the volume's
// older files. Its predecessor keeps running meanwhile.
func (sd *seeder) awaitsRuns(s *serviceInfo, t *state.Task) bool {
	next := sd.b.tasks[t.ID]
	for _, old := range sd.withOlderFiles(next) {
		if live(old.Task) && sd.endsByItself(old) {
			sd.hold(s, t, reason.Sprintf("waits to update the files in volume %s until task %s of service %s has ended",
				updatedVolume(sd.b.nodes[t.NodeID].node, next.rev, old.rev), old.ID, old.ServiceName))
			return true
		}
	}
	return false
}

// awaitsFiles reports whether a task must stay at READY, because it would keep another service from updating the files
// in a shared volume, or would start with those new files although a deploy is about to replace it.
func (sd *seeder) awaitsFiles(s *serviceInfo, t *state.Task) bool {
	r := s.revisions[t.SpecVersion]
	if !r.hasSeeds() {
		return false
	}
	n := sd.lastNode(s, t)
	if n == nil {
		return false
	}
	var bringers []*revisionInfo
	for _, id := range sorted(n.tasks) {
		if other := n.tasks[id]; other.ServiceID != s.id && awaitsOldTasks(other.Task) && sd.canClearWay(other) {
			bringers = append(bringers, other.rev)
		}
	}
	for _, other := range append(bringers, sd.deployedBefore(s, r)...) {
		if other == nil {
			continue
		}
		if volume := updatedVolume(n.node, other, r); volume != "" {
			sd.hold(s, t, reason.Sprintf("waits while the files in volume %s are updated", volume))
			return true
		}
	}
	return false
}

// lastNode returns a task's node or, if it has none yet, its predecessor's. It returns nil if neither has one.
func (sd *seeder) lastNode(s *serviceInfo, t *state.Task) *nodeInfo {
	id := t.NodeID
	for _, earlier := range slices.Backward(s.tasksIn(t.Place())) {
		if id == "" {
			id = earlier.NodeID
		}
	}
	if n := sd.b.nodes[id]; n != nil && n.node != nil {
		return n
	}
	return nil
}

// deployedBefore returns the revisions that a deploy in progress has given to other services, if it is going to give
// s other seeds than r has.
func (sd *seeder) deployedBefore(s *serviceInfo, r *revisionInfo) (deployed []*revisionInfo) {
	d := sd.stacks.deployInProgress(s)
	if d == nil {
		return nil
	}
	i := slices.IndexFunc(d.Services, func(o state.DeployedService) bool { return o.Spec.Name == s.service.Spec.Name })
	if i < 0 || state.SameSeeds(&d.Services[i].Spec.TaskTemplate, &r.Spec) {
		return nil
	}
	for other := range sd.stacks.siblings(s) {
		isChanged := func(c state.ServiceChange) bool { return c.Name == other.service.Spec.Name }
		if slices.ContainsFunc(d.Run.Changes, isChanged) {
			deployed = append(deployed, other.revision())
		}
	}
	return deployed
}

// hold records in a task's status why it stays at READY, and schedules another check of its place.
func (sd *seeder) hold(s *serviceInfo, t *state.Task, why reason.Message) {
	sd.b.wakePlace(s.id, t.Place(), sd.b.now.Add(pollInterval))
	if t.Status.State == swarm.TaskStateReady && t.Status.Err != why.String() {
		sd.draft.together()
		sd.draft.setStatus(t, t.Status.State, t.StatusMessage(), why)
	}
}

// withOlderFiles returns the tasks that have to end before the node can update a volume's files for t.
func (sd *seeder) withOlderFiles(t *taskInfo) (older []*taskInfo) {
	n := sd.b.nodes[t.NodeID]
	if n == nil || n.node == nil || !t.rev.hasSeeds() {
		return nil
	}
	for _, id := range sorted(n.tasks) {
		o := n.tasks[id]
		mayRun := o.DesiredState != swarm.TaskStateReady && !state.Terminal(o.Status.State)
		if mayRun && o.rev != nil && updatedVolume(n.node, t.rev, o.rev) != "" {
			older = append(older, o)
		}
	}
	return older
}
