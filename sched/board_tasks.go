package sched

import (
	"slices"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
)

// queue adds a task to the queue for what it waits for: addresses, a node, or its deletion.
func (b *board) queue(i *taskInfo) {
	i.waits = waitsFor(i.Task)
	if i.waits == forRemoval && b.keptAsHistory(i.Task) {
		i.waits = forNothing
	}
	switch i.waits {
	case forAddress:
		b.toAllocate.tasks[i.ID] = struct{}{}
		b.toAllocate.newTasks[i.ID] = struct{}{}
	case forNode:
		b.toPlace.tasks.add(i)
		b.toPlace.newTasks = append(b.toPlace.newTasks, i)
	case forRemoval:
		b.toReap.tasks[i.ID] = struct{}{}
	}
}

func (b *board) unqueue(i *taskInfo) {
	switch i.waits {
	case forAddress:
		delete(b.toAllocate.tasks, i.ID)
		delete(b.toAllocate.newTasks, i.ID)
	case forNode:
		b.toPlace.tasks.remove(i)
	case forRemoval:
		delete(b.toReap.tasks, i.ID)
	}
	i.waits = forNothing
}

// setTask replaces a task, and updates everything that depends on tasks.
func (b *board) setTask(id string, t *state.Task) {
	i := b.tasks[id]
	switch {
	case t == nil && i == nil:
	case t == nil:
		b.clusterVolumes.follow(i.Task, nil)
		b.uncount(i)
		delete(b.tasks, id)
		b.markTask(i.Task, nil)
		b.data.TaskChanged(i.Task)
		s := b.service(i.ServiceID)
		if p := s.places[i.Place()]; len(p.tasks) == 0 {
			s.counts[p.occupancy]--
			delete(s.places, i.Place())
		}
		b.forget(s)
	case i == nil:
		s := b.service(t.ServiceID)
		i = &taskInfo{Task: t, rev: s.revisions[t.SpecVersion]}
		b.tasks[id] = i
		b.clusterVolumes.follow(nil, t)
		b.count(i)
		b.markNew(s, i)
		b.data.TaskChanged(t)
	default:
		b.changeTask(i, t)
	}
}

// changeTask replaces a task by its next version.
func (b *board) changeTask(i *taskInfo, t *state.Task) {
	b.clusterVolumes.follow(i.Task, t)
	b.data.TaskChanged(t)
	switch {
	case b.isSmallChange(i, t):
		b.markTask(i.Task, t)
		b.exchange(i, t)
	default:
		b.uncount(i)
		b.markTask(i.Task, t)
		if r := b.service(t.ServiceID).revisions[t.SpecVersion]; r != nil {
			i.rev = r
		}
		i.Task = t
		b.count(i)
	}
}

// isSmallChange reports whether a change of a task affects only its node's counters and what it waits for. Most changes
// are small: the task got a node, its state advanced, or the store confirmed the leader's change.
func (b *board) isSmallChange(i *taskInfo, t *state.Task) bool {
	old := i.Task
	if i.rev == nil || old.SpecVersion != t.SpecVersion || old.Place() != t.Place() {
		return false
	}
	if old.NodeID != "" && old.NodeID != t.NodeID {
		return false
	}
	if len(i.place.tasks) > 1 && (old.Version != t.Version || !old.CreatedAt.Equal(t.CreatedAt)) {
		return false // another task may be the oldest now
	}
	if len(old.Networks) == 0 && len(t.Networks) == 0 {
		return true
	}
	return state.Terminal(old.Status.State) == state.Terminal(t.Status.State) &&
		slices.EqualFunc(old.Networks, t.Networks, func(x, y state.Attachment) bool {
			return x.NetworkID == y.NetworkID && slices.Equal(x.Addresses, y.Addresses)
		})
}

// exchange replaces a task by its next version after a small change.
func (b *board) exchange(i *taskInfo, t *state.Task) {
	old, p := i.Task, i.place
	tasks := make([]*state.Task, len(p.tasks))
	copy(tasks, p.tasks)
	tasks[slices.Index(tasks, old)] = t
	p.tasks = tasks
	if countsTheSame(old, t) {
		i.Task = t
		if t.NodeID != "" && state.Terminal(t.Status.State) {
			b.node(t.NodeID).note(t)
		}
		return
	}
	if waitsFor(t) != i.waits {
		b.unqueue(i)
		i.Task = t
		b.queue(i)
		i.Task = old
	}
	if t.NodeID == "" {
		i.Task = t
		return
	}
	n := b.node(t.NodeID)
	if old.NodeID == "" {
		i.Task = t
		n.add(i)
	} else {
		n.count(i, -1)
		i.Task = t
		n.count(i, 1)
		n.note(t)
	}
	if n.node == nil && !state.Terminal(t.Status.State) {
		b.toEnforce.removedNodes[t.NodeID] = struct{}{}
	}
}

// countsTheSame reports whether two versions of a task use the same resources of a node, and belong in the same queue.
func countsTheSame(a, b *state.Task) bool {
	if len(a.GenericResources) > 0 || len(b.GenericResources) > 0 {
		return false
	}
	sameState := a.DesiredState == b.DesiredState && a.Status.State == b.Status.State
	return sameState && a.NodeID == b.NodeID && a.Unreachable == b.Unreachable
}

// count adds a task to the indexes of its service, its node and its networks, and to its queue.
func (b *board) count(i *taskInfo) {
	t, s := i.Task, b.service(i.ServiceID)
	s.tasks++
	s.versions[t.SpecVersion]++
	p := s.places[t.Place()]
	if p == nil {
		p = &placeInfo{}
		s.places[t.Place()] = p
		s.counts[vacant]++
	}
	i.place = p
	at, _ := slices.BinarySearchFunc(p.tasks, t, byAge)
	p.tasks = slices.Insert(slices.Clip(p.tasks), at, t)
	if t.NodeID != "" {
		b.node(t.NodeID).add(i)
	}
	ended := state.Terminal(t.Status.State)
	for _, a := range t.Networks {
		n := b.networks[a.NetworkID]
		if n == nil {
			continue
		}
		if !ended {
			n.users++
		}
		for _, p := range a.Addresses {
			if ended {
				n.note(p.Addr(), t.CreatedAt)
				n.cool(p.Addr(), b.endOf(t).Add(cooldownTime))
			} else {
				n.occupy(p.Addr(), t.ID, t.CreatedAt)
			}
		}
	}
	b.queue(i)
	if n := b.nodes[t.NodeID]; t.NodeID != "" && !ended && n.node == nil {
		b.toEnforce.removedNodes[t.NodeID] = struct{}{}
	}
}

// uncount undoes count.
func (b *board) uncount(i *taskInfo) {
	t, s := i.Task, b.service(i.ServiceID)
	s.tasks--
	s.versions[t.SpecVersion]--
	if s.versions[t.SpecVersion] == 0 {
		delete(s.versions, t.SpecVersion)
	}
	p := s.places[t.Place()]
	p.tasks = slices.DeleteFunc(slices.Clone(p.tasks), func(o *state.Task) bool { return o.ID == t.ID })
	if t.NodeID != "" {
		n := b.node(t.NodeID)
		n.remove(i)
		if n.node == nil && len(n.tasks) == 0 {
			delete(b.nodes, t.NodeID)
		}
	}
	if !state.Terminal(t.Status.State) {
		for _, a := range t.Networks {
			if n := b.networks[a.NetworkID]; n != nil {
				n.users--
			}
			for _, p := range a.Addresses {
				b.releaseAddr(a.NetworkID, p.Addr(), t.ID)
			}
		}
	}
	b.unqueue(i)
}

// endOf returns when the end of a task was noticed, by the leader's clock.
func (b *board) endOf(t *state.Task) time.Time {
	at := t.Status.Timestamp
	if t.AppliedAt.After(at) {
		at = t.AppliedAt
	}
	if at.After(b.now) { // the node's clock is fast
		at = b.now
	}
	return at
}

// markNew marks what a new task affects.
func (b *board) markNew(s *serviceInfo, i *taskInfo) {
	if !s.all { // otherwise all places are checked anyway
		s.touch(i.Place())
	}
	b.touch(s.id)
	b.toReap.services[s.id] = struct{}{}
	if len(i.place.tasks) > 1 {
		b.toReap.places[placeKey{s.id, i.Place()}] = struct{}{}
	}
}

// markTask marks what the change or end of a task affects.
func (b *board) markTask(old, t *state.Task) {
	if t == nil {
		b.touchPlace(old.ServiceID, old.Place())
		b.toPlace.retryAll = true
		return
	}
	endChanged := state.Terminal(old.Status.State) != state.Terminal(t.Status.State)
	if old.DesiredState != t.DesiredState || endChanged || old.Unreachable != t.Unreachable {
		b.touchPlace(t.ServiceID, t.Place())
		b.toReap.places[placeKey{t.ServiceID, t.Place()}] = struct{}{}
		b.toPlace.retryAll = true
	}
	if endChanged {
		b.markPinned(t.NodeID)
	}
	if beginsToAwaitOldTasks(old, t) {
		b.touchPlace(t.ServiceID, t.Place())
	}
	if old.Status.State == t.Status.State {
		if b.services[t.ServiceID].awaitsProbes(old, t) {
			b.touchPlace(t.ServiceID, t.Place())
		}
		return
	}
	s := b.services[t.ServiceID]
	if s.awaitsState(t) {
		b.touchPlace(t.ServiceID, t.Place())
	} else if t.Status.State == swarm.TaskStateAssigned && rebalancesItself(s.service) {
		b.touch(t.ServiceID)
	}
}

// awaitsState reports whether a decision may depend on the state that a task has just reached.
func (s *serviceInfo) awaitsState(t *state.Task) bool {
	if t.Hook {
		return true
	}
	switch t.Status.State {
	case swarm.TaskStateReady:
		isHeld := t.DesiredState == swarm.TaskStateReady
		return isHeld || t.Crashes > freeCrashes || hasPredecessor(s.tasksIn(t.Place()), t)
	case swarm.TaskStateRunning:
		return s.updating || hasPredecessor(s.tasksIn(t.Place()), t)
	}
	return false
}

// isLeftAlone reports whether a tool has lost its network, because the task beside which it runs has ended.
func (b *board) isLeftAlone(t *state.Task) bool {
	if t.Beside == "" {
		return false
	}
	other := b.tasks[t.Beside]
	return other == nil || state.Terminal(other.Status.State)
}
