package sched

import (
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

// A stop-first update prepares the new task before it stops the old one: the new task is held at READY, and the old
// one runs until the new one's node reports that it has the image and the container. The automatic order begins
// in the same way, because only then is it known whether the image has volumes.

// takeOver stops the outgoing task when the held task t is prepared. It reports whether t must keep waiting. If t can
// only be prepared after the outgoing task has ended, that task is stopped right away.
func (u *updater) takeOver(s *serviceInfo, t *state.Task) (waits bool) {
	b := u.b
	tasks := s.tasksIn(t.Place())
	if !u.order.awaitsOutgoing(s, t) {
		return false
	}
	if !u.assessor.specCheck(s).upToDate(t) {
		return true // the next update replaces it
	}
	if t.Status.State != swarm.TaskStateReady {
		if wasAssigned(t) {
			return true
		}
		if !u.needsLeftovers(s, t, outgoing(tasks, t)) {
			b.wakePlace(s.id, t.Place(), b.now.Add(pollInterval))
			return true
		}
	} else if u.order.startsBeside(s, outgoing(tasks, t), t) {
		return false
	} else if u.seeder.awaitsRuns(s, t) {
		return true
	}
	u.draft.together()
	c := *t
	c.AppliedAt = b.now // see heldSince
	u.draft.put(&c)
	u.draft.stopOthers(tasks, t.ID)
	return false
}

// needsLeftovers reports whether a task without a node needs something that only the end of the old task frees: an
// address, a cluster volume, or room for which updates are deadlocked.
func (u *updater) needsLeftovers(s *serviceInfo, t, old *state.Task) bool {
	if t.Status.Err == "" || !u.allocator.blocked[s].Empty() {
		return false
	}
	if t.Status.State == swarm.TaskStateNew {
		return len(old.Networks) > 0 && !u.allocator.cooldownEnd.After(u.b.now) // no address is free, or about to be
	}
	needsItsVolume := len(old.Volumes) > 0 && !volumesFit(u.b.node(old.NodeID), s.revision())
	return needsItsVolume || u.deadlocked(s, u.b.tasks[old.ID])
}

// deadlocked reports whether updates wait for each other's resources in a cycle that includes this old task of s. That
// happens when two services swap their host-mode ports or their nodes.
func (u *updater) deadlocked(s *serviceInfo, old *taskInfo) bool {
	seen := set{s.id: {}}
	for blockers := []*taskInfo{old}; len(blockers) > 0; blockers = blockers[1:] {
		if blockers[0].ServiceID != s.id && u.ranker.inTheWay(s.revision(), blockers[0]) {
			return true
		}
		for id, other := range u.b.services {
			if _, ok := seen[id]; !ok && other.updating && u.ranker.inTheWay(other.revision(), blockers[0]) {
				seen[id] = struct{}{}
				blockers = append(blockers, u.outgoingWithoutSuccessor(other)...)
			}
		}
	}
	return false
}

// outgoingWithoutSuccessor returns the tasks of an update that still run because their replacements find no node.
func (u *updater) outgoingWithoutSuccessor(s *serviceInfo) (old []*taskInfo) {
	for p, id := range u.rollouts[s].work {
		t := u.b.tasks[id]
		refused := t != nil && t.Status.State == swarm.TaskStatePending && t.Status.Err != ""
		if refused && u.order.awaitsOutgoing(s, t.Task) {
			old = append(old, u.b.tasks[outgoing(s.tasksIn(p), t.Task).ID])
		}
	}
	return old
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
	if r.moves {
		return
	}
	b.wakePlace(s.id, p, b.now.Add(pollInterval))
	if t.Status.Err == "" || !u.ranker.inTheWay(s.revision(), b.tasks[old.ID]) {
		return
	}
	waited := b.now.Sub(b.past(t.CreatedAt))
	if waited < updateTimeout(s.service)/2 && u.freesRoom() {
		return
	}
	u.draft.together()
	u.draft.setDesired(t, swarm.TaskStateShutdown)
	next := u.factory.ofCurrentSpec(s, p, swarm.TaskStateReady)
	u.draft.put(next)
	delete(r.watched, t.ID)
	r.follow(p, next)
	u.note(s, reason.NoteInTheWay)
}

// freesRoom reports whether an update has a place with two tasks on nodes, of which one is going to end.
func (u *updater) freesRoom() bool {
	for _, s := range u.b.services {
		if !s.updating {
			continue
		}
		for _, p := range s.places {
			n := 0
			for _, t := range p.tasks {
				if usesNode(t) && !u.b.lost(t) {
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

// clearTheWay stops the old task of each place whose new task waits for it on their node, to update a volume's files.
// It reports whether all places have to change at once, because their tasks share that volume.
func (u *updater) clearTheWay(s *serviceInfo, r *rollout) (all bool) {
	for _, p := range sortedPlaces(r.work) {
		t := u.b.tasks[r.work[p]]
		if t == nil || !live(t.Task) || !state.ObservedOf(t.Status).AwaitsOldTasks {
			continue
		}
		u.draft.stopOthers(s.currentTasks(p), t.ID)
		all = all || s.revision().hasSeeds()
	}
	return all
}
