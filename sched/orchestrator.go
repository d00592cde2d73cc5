package sched

import (
	"log/slog"
	"maps"
	"slices"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/internal/reason"
	"github.com/meshswarm/meshswarm/raft/state"
)

// orchestrator creates and ends the tasks of services.
type orchestrator struct {
	b         *board
	newID     func() string
	allocator *allocator
	updater   *updater
	runs      *runs
	log       *slog.Logger
}

// run reconciles the services that have changed or are due.
func (o *orchestrator) run() {
	b := o.b
	if b.freed {
		maps.Copy(b.dirty, b.blocked)
	}
	maps.Copy(b.dirty, b.awaitingTurn)
	clear(b.awaitingTurn)
	for _, id := range sorted(b.dirty) {
		if s := b.services[id]; s != nil {
			b.together()
			o.reconcile(s)
			b.together()
			o.expire(s)
		}
	}
	clear(b.dirty)
}

// orphan gives up tasks whose node was removed, or has been down for a day. They count as ended, whatever the node
// does.
func (o *orchestrator) orphan() {
	b := o.b
	for _, id := range sorted(b.removedNodes) {
		o.orphanTasks(id, "Task belonged to a node that has been deleted")
	}
	clear(b.removedNodes)
	for _, id := range sorted(b.orphanAt) {
		if !b.orphanAt[id].After(b.now) {
			delete(b.orphanAt, id)
			o.orphanTasks(id, "Task belonged to a node that has been down for too long")
		}
	}
}

// orphanTasks gives up a node's tasks. Unless the node was removed, it may return, so tasks that nothing has replaced
// are spared, and checked again later. That does not hold for tasks with cluster volumes, which others wait for.
func (o *orchestrator) orphanTasks(node, message string) {
	n := o.b.nodes[node]
	if n == nil {
		return
	}
	mayReturn := n.node != nil
	for _, id := range sorted(n.tasks) {
		switch t := n.tasks[id]; {
		case state.Terminal(t.Status.State):
		case mayReturn && t.Single():
		case mayReturn && liveOrUnreachable(t.Task) && len(t.Volumes) == 0:
			o.b.orphanAt[node] = o.b.now.Add(orphanAfter)
		default:
			o.b.together()
			o.b.setStatus(t.Task, swarm.TaskStateOrphaned, reason.Public(message), reason.Message{})
			o.b.dirty[t.ServiceID] = struct{}{}
		}
	}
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
	if !s.service.Stopped.IsZero() && o.whileStopped(s) {
		return
	}
	for _, p := range o.places(s) { // first, because the scheduler would put a replacement beside its task
		o.revisit(s, p)
		o.stopSharers(s, p)
	}
	if (hooks{o.updater}).step(s) {
		return // the spec has changed
	}
	m := s.service.Mode()
	scheduled := state.Scheduled(&s.service.Spec)
	places := slices.DeleteFunc(o.places(s), func(p state.Place) bool { return p == state.HookPlace })
	clear(s.recent)
	switch {
	case scheduled:
		o.runs.retire(s, places)
	case m.Job():
		o.retire(s, places)
	case o.updater.watch(s, places):
		return // the spec has changed
	}
	for _, p := range places {
		o.restart(s, p)
		o.resume(s, p)
	}
	o.b.assess(s)
	switch {
	case s.service.PreStart != nil && s.service.PreStart.Before == 0: // no spec may run yet
	case s.awaitsHooks() && s.hasStoppedTasks(): // see resume
	case m == state.ModeReplicated:
		o.scale(s, places)
	case m == state.ModeReplicatedJob:
		o.complete(s)
	default:
		o.reconcileNodes(s, places)
	}
	o.b.assess(s)
	if !m.Job() {
		o.updater.step(s, places)
	}
	for _, p := range sortedPlaces(s.recent) {
		o.release(s, p)
	}
	o.b.assess(s)
	if m == state.ModeReplicated {
		o.level(s)
	} else if scheduled {
		o.runs.step(s)
	}
}

// places returns the places of a service to be checked, in order: those that have changed, or all if the service has.
func (o *orchestrator) places(s *serviceInfo) []state.Place {
	if s.all {
		s.all = false
		skip := o.skipsUnchanged(s)
		for p, i := range s.places {
			if skip && o.unchanged(s, i) {
				s.counts[i.occupancy]--
				i.occupancy = occupied
				s.counts[occupied]++
				delete(s.stale, p)
				continue
			}
			s.touch(p)
		}
		if s.service != nil && s.service.Mode().PerNode() {
			for id, n := range o.b.nodes {
				if n.node != nil {
					s.touch(state.Place{NodeID: id})
				}
			}
		}
	}
	return sortedPlaces(s.touched)
}

// skipsUnchanged reports whether places without changes need not be checked when all places of the service are. That is
// so if they depend only on their own tasks.
func (o *orchestrator) skipsUnchanged(s *serviceInfo) bool {
	if s.removed() || s.service.Mode() != state.ModeReplicated || s.revision() == nil {
		return false
	}
	return s.rollout == nil && s.service.Rebalance == nil && !rollingOut(s.service)
}

// unchanged reports whether a place of a replicated service has exactly one task, which can stay as it is. At the start
// of a term, that applies to most places, so this check has to be cheap.
func (o *orchestrator) unchanged(s *serviceInfo, i *placeInfo) bool {
	if len(i.tasks) != 1 {
		return false
	}
	t := i.tasks[0]
	if t.DesiredState != swarm.TaskStateRunning || t.Unreachable || state.Terminal(t.Status.State) {
		return false
	}
	if t.NodeID != "" && (o.b.lost(t) || o.b.onDrained(t)) {
		return false
	}
	return o.b.specCheck(s).upToDate(t)
}

// removeAll removes the tasks of a removed service.
func (o *orchestrator) removeAll(s *serviceInfo) {
	s.rollout = nil
	o.b.ending[s.id] = struct{}{}
	for _, p := range o.places(s) {
		o.removePlace(s, p)
		for _, t := range s.tasksIn(p) { // also the history
			i := o.b.tasks[t.ID]
			o.b.unqueue(i)
			o.b.queue(i)
		}
	}
	clear(s.touched)
}

// removePlace removes a place: all its tasks have to end, and its history no longer counts.
func (o *orchestrator) removePlace(s *serviceInfo, p state.Place) {
	for _, t := range s.tasksIn(p) {
		o.b.together()
		o.b.setDesired(t, swarm.TaskStateRemove)
	}
}

func (o *orchestrator) newTask(s *serviceInfo, p state.Place, desired swarm.TaskState, crashes uint32) *state.Task {
	t := newTask(o.b, o.newID(), s, p, desired)
	t.Crashes = crashes
	t.SpecVersion = s.versionFor(p)
	t.Deploy = o.b.deployOf(s, t.SpecVersion)
	return t
}

func newTask(b *board, id string, s *serviceInfo, p state.Place, desired swarm.TaskState) *state.Task {
	t := &state.Task{
		ID: id, ServiceID: s.id, ServiceName: s.service.Spec.Name, SpecVersion: s.service.SpecVersion, Slot: p.Slot,
		NodeID:    p.NodeID,
		Iteration: s.iteration(), DesiredState: desired, Readiness: b.readiness(s, p),
		Status: swarm.TaskStatus{Timestamp: b.now, State: swarm.TaskStateNew, Message: "created"},
	}
	t.CreatedAt = b.now // as the store will set it
	t.Deploy = b.deployOf(s, t.SpecVersion)
	return t
}
