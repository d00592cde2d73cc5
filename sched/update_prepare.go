package sched

import (
	"slices"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/internal/reason"
	"github.com/meshswarm/meshswarm/raft/state"
)

// A stop-first update prepares the new task before it stops the old one: the new task is held at READY, and the old
// one runs until the new one's node reports that it has the image and the container. The automatic order begins
// in the same way, because only then is it known whether the image has volumes.

// preparesFirst reports whether the swarm's level allows that. A leader of 0.2 would start the held task at once,
// beside the old one.
func (b *board) preparesFirst() bool { return b.cluster != nil && b.cluster.Level >= 3 }

// outgoing returns the running task that t is going to replace, or nil.
func outgoing(tasks []*state.Task, t *state.Task) *state.Task {
	for _, o := range tasks {
		if o.ID != t.ID && serves(o) && byAge(o, t) < 0 {
			return o
		}
	}
	return nil
}

// oldStopsFirst reports whether a place has a running task that has to stop before another one starts there.
func (b *board) oldStopsFirst(s *serviceInfo, p state.Place) bool {
	return slices.ContainsFunc(s.tasksIn(p), func(o *state.Task) bool {
		if !serves(o) || s.service == nil || s.service.Mode().Job() {
			return false
		}
		return updateConfig(s.service).Order != swarm.UpdateOrderStartFirst || b.stopsFirst(s, o) ||
			s.service.UpdateMessage().Note == reason.NoteInTheWay
	})
}

// awaitsOutgoing reports whether a task that is held at READY may start only after a task that still runs.
func (b *board) awaitsOutgoing(s *serviceInfo, t *state.Task) bool {
	return t.DesiredState == swarm.TaskStateReady && outgoing(s.tasksIn(t.Place()), t) != nil &&
		b.oldStopsFirst(s, t.Place())
}

// hasRoom reports whether a node has the resources and host-mode ports for another task.
func hasRoom(n *nodeInfo, r *revisionInfo) bool {
	return n.node != nil && resourcesFit(n, r) && portsFree(n, r)
}

// takeOver stops the outgoing task when the held task t is prepared. It reports whether t has to wait for that still.
// It does not wait for a task that can only be prepared when the old one has ended.
func (o *orchestrator) takeOver(s *serviceInfo, t *state.Task) (waits bool) {
	b := o.b
	tasks := s.tasksIn(t.Place())
	if !b.awaitsOutgoing(s, t) {
		return false
	}
	if !b.specCheck(s).upToDate(t) {
		return true // the next update replaces it
	}
	if t.Status.State != swarm.TaskStateReady {
		if wasAssigned(t) {
			return true
		}
		if !b.needsLeftovers(s, t, outgoing(tasks, t)) {
			b.wakePlace(s.id, t.Place(), b.now.Add(pollInterval))
			return true
		}
	} else if b.startsBeside(s, outgoing(tasks, t), t) {
		return false
	} else if o.awaitsRuns(s, t) {
		return true
	}
	b.together()
	c := *t
	c.AppliedAt = b.now // see heldSince
	b.put(&c)
	o.updater.stopOthers(tasks, t.ID)
	return false
}

// needsLeftovers reports whether a task without a node lacks what the old task frees only by its end.
func (b *board) needsLeftovers(s *serviceInfo, t, old *state.Task) bool {
	if t.Status.Err == "" || !s.blocked.Empty() {
		return false
	}
	if t.Status.State == swarm.TaskStateNew {
		return len(old.Networks) > 0 && !b.cooldownEnd.After(b.now) // no address is free, or about to be
	}
	needsItsVolume := len(old.Volumes) > 0 && !volumesFit(b.node(old.NodeID), s.revision())
	return needsItsVolume || b.deadlocked(s, b.tasks[old.ID])
}

// deadlocked reports whether updates wait for each other's room in a circle that includes this old task of s, as those
// of two services do that exchange their host-mode ports or their nodes.
func (b *board) deadlocked(s *serviceInfo, old *taskInfo) bool {
	seen := set{s.id: {}}
	for blockers := []*taskInfo{old}; len(blockers) > 0; blockers = blockers[1:] {
		if blockers[0].ServiceID != s.id && b.inTheWay(s.revision(), blockers[0]) {
			return true
		}
		for id, other := range b.services {
			if _, ok := seen[id]; !ok && other.rollout != nil && b.inTheWay(other.revision(), blockers[0]) {
				seen[id] = struct{}{}
				blockers = append(blockers, b.outgoingWithoutSuccessor(other)...)
			}
		}
	}
	return false
}

// outgoingWithoutSuccessor returns the tasks of an update that still run because their replacements find no node.
func (b *board) outgoingWithoutSuccessor(s *serviceInfo) (old []*taskInfo) {
	for p, id := range s.rollout.work {
		t := b.tasks[id]
		refused := t != nil && t.Status.State == swarm.TaskStatePending && t.Status.Err != ""
		if refused && b.awaitsOutgoing(s, t.Task) {
			old = append(old, b.tasks[outgoing(s.tasksIn(p), t.Task).ID])
		}
	}
	return old
}

// heldSince returns from when the time counts that the predecessors of a held task have for stopping.
func heldSince(t *state.Task) time.Time {
	if t.DesiredState != swarm.TaskStateReady {
		return t.CreatedAt
	}
	return later(t.CreatedAt, t.AppliedAt)
}

// makeRoom changes a place stop-first if its start-first task t gets no node, and would fit where the old task is. It
// first waits, for up to half of the update's timeout, for the room that changes of other places will free.
func (u *updater) makeRoom(s *serviceInfo, r *rollout, t *state.Task) {
	b := u.b
	p := t.Place()
	old := outgoing(s.tasksIn(p), t)
	if old == nil || t.DesiredState != swarm.TaskStateRunning || wasAssigned(t) {
		return
	}
	if r.moves || !b.preparesFirst() {
		return
	}
	b.wakePlace(s.id, p, b.now.Add(pollInterval))
	if t.Status.Err == "" || !b.inTheWay(s.revision(), b.tasks[old.ID]) {
		return
	}
	waited := b.now.Sub(b.past(t.CreatedAt))
	if waited < updateTimeout(s.service)/2 && b.freesRoom() {
		return
	}
	b.together()
	b.setDesired(t, swarm.TaskStateShutdown)
	next := newTask(b, u.newID(), s, p, swarm.TaskStateReady)
	b.put(next)
	delete(r.watched, t.ID)
	r.follow(p, next)
	u.note(s, reason.NoteInTheWay)
}

// inTheWay reports whether a task's node lacks the room for a task of the revision, and could run it without that task.
func (b *board) inTheWay(r *revisionInfo, old *taskInfo) bool {
	n := b.node(old.NodeID)
	if hasRoom(n, r) {
		return false
	}
	n.count(old, -1)
	defer n.count(old, 1)
	j := newFilterRun(r, b.now)
	j.lenient = true
	return j.fits(n)
}

// freesRoom reports whether an update has a place with two tasks on nodes, of which one is going to end.
func (b *board) freesRoom() bool {
	for _, s := range b.services {
		if s.rollout == nil {
			continue
		}
		for _, p := range s.places {
			n := 0
			for _, t := range p.tasks {
				if usesNode(t) && !b.lost(t) {
					n++
				}
			}
			if n > 1 {
				return true
			}
		}
	}
	return false
}

// discountOutgoing makes the tasks that held ones replace count as gone for the ranking of nodes, so that a replica
// does not move because of itself.
func (b *board) discountOutgoing(groups []*group) (undo func()) {
	var nodes []*nodeInfo
	for _, g := range groups {
		for _, q := range g.tasks {
			old := outgoing(q.task.place.tasks, q.task.Task)
			if old != nil && q.task.DesiredState == swarm.TaskStateReady {
				n := b.node(old.NodeID)
				n.active--
				nodes = append(nodes, n)
			}
		}
	}
	return func() {
		for _, n := range nodes {
			n.active++
		}
	}
}

// placeReplacements places those tasks of a group that replace a running task, one by one, and leaves the others in the
// group. The old task does not count towards the limit of replicas. A held task may also have its resources and ports,
// because it starts after that task has stopped.
func (s *scheduler) placeReplacements(g *group) {
	if len(g.rev.changing) == 0 {
		return
	}
	g.tasks = slices.DeleteFunc(g.tasks, func(q queued) bool {
		o := outgoing(q.task.place.tasks, q.task.Task)
		if o == nil || q.task.waits != forNode {
			return false
		}
		old, n := s.b.tasks[o.ID], s.b.node(o.NodeID)
		held := s.b.awaitsOutgoing(s.b.service(o.ServiceID), q.task.Task)
		count := func(by int) {
			if held {
				n.use(old, by)
			}
			if g.rev.maxReplicas > 0 { // otherwise discount does it
				n.by[o.ServiceID] += by
			}
			clear(s.refusals)
		}
		count(-1)
		s.place(&group{rev: g.rev, tasks: []queued{q}})
		count(1)
		return true
	})
}
