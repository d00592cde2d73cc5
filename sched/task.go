package sched

import (
	"cmp"
	"slices"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/raft/state"
)

// taskInfo is a task as the board has counted it. It exists as long as the task is on the board.
type taskInfo struct {
	*state.Task
	rev   *revisionInfo // nil if unknown
	place *placeInfo
	waits waiting // as counted
	at    int     // the index in the list of tasks that wait for a node
	pass  int     // the last pass that drafted a change of the task
	// back is since when the node of an unreachable task has been ready again.
	back time.Time
}

// waiting is what a task waits for.
type waiting int

const (
	forNothing waiting = iota
	forAddress
	forNode
	forRemoval
)

func waitsFor(t *state.Task) waiting {
	switch at := state.Rank(t.Status.State); {
	case live(t) && at < state.Rank(swarm.TaskStatePending):
		return forAddress
	case live(t) && at < state.Rank(swarm.TaskStateAssigned):
		return forNode
	case state.Rank(t.DesiredState) >= state.Rank(swarm.TaskStateRemove) &&
		(state.Terminal(t.Status.State) || at < state.Rank(swarm.TaskStateAssigned)):
		return forRemoval
	}
	return forNothing
}

// taskList is an unordered set of tasks. Each task has its index in the list.
type taskList []*taskInfo

func (l *taskList) add(i *taskInfo) {
	i.at = len(*l)
	*l = append(*l, i)
}

func (l *taskList) remove(i *taskInfo) {
	last := len(*l) - 1
	moved := (*l)[last]
	(*l)[i.at], moved.at = moved, i.at
	(*l)[last] = nil
	*l = (*l)[:last]
}

// queue adds a task to the set of those that wait for the same.
func (b *board) queue(i *taskInfo) {
	i.waits = waitsFor(i.Task)
	if i.waits == forRemoval && b.keptAsHistory(i.Task) {
		i.waits = forNothing
	}
	switch i.waits {
	case forAddress:
		b.unallocated[i.ID] = struct{}{}
		b.newUnallocated[i.ID] = struct{}{}
	case forNode:
		b.unassigned.add(i)
		b.newUnassigned = append(b.newUnassigned, i)
	case forRemoval:
		b.reapable[i.ID] = struct{}{}
	}
}

func (b *board) unqueue(i *taskInfo) {
	switch i.waits {
	case forAddress:
		delete(b.unallocated, i.ID)
		delete(b.newUnallocated, i.ID)
	case forNode:
		b.unassigned.remove(i)
	case forRemoval:
		delete(b.reapable, i.ID)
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
		b.removedNodes[t.NodeID] = struct{}{}
	}
}

// countsTheSame reports whether two versions of a task use the same of a node, and wait for the same.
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
		b.removedNodes[t.NodeID] = struct{}{}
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
	b.ending[s.id] = struct{}{}
	if len(i.place.tasks) > 1 {
		b.historyGrown[placeKey{s.id, i.Place()}] = struct{}{}
	}
}

// markTask marks what the change or end of a task affects.
func (b *board) markTask(old, t *state.Task) {
	if t == nil {
		b.touchPlace(old.ServiceID, old.Place())
		b.capacity = true
		return
	}
	endChanged := state.Terminal(old.Status.State) != state.Terminal(t.Status.State)
	if old.DesiredState != t.DesiredState || endChanged || old.Unreachable != t.Unreachable {
		b.touchPlace(t.ServiceID, t.Place())
		b.historyGrown[placeKey{t.ServiceID, t.Place()}] = struct{}{}
		b.capacity = true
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
		heldRun := t.DesiredState == swarm.TaskStateReady && t.Iteration > 0
		return heldRun || t.Crashes > freeCrashes || hasPredecessor(s.tasksIn(t.Place()), t)
	case swarm.TaskStateRunning:
		return s.rollout != nil || hasPredecessor(s.tasksIn(t.Place()), t)
	}
	return false
}

// hasPredecessor reports whether another task of the place should still run, which t may replace.
func hasPredecessor(tasks []*state.Task, t *state.Task) bool {
	return len(tasks) > 1 &&
		slices.ContainsFunc(tasks, func(o *state.Task) bool { return o.ID != t.ID && liveOrUnreachable(o) })
}

// preassigned reports whether a task was created for a node that the scheduler still has to confirm. Until then it uses
// none of the node's resources.
func preassigned(t *state.Task) bool {
	return t.NodeID != "" && !wasAssigned(t)
}

// live reports whether a task should run: its desired state is not a final one, it has not lost its place with its
// node, and it is not a job's task that has completed.
func live(t *state.Task) bool {
	return state.Rank(t.DesiredState) <= state.Rank(swarm.TaskStateComplete) && !t.Unreachable && !done(t)
}

// liveOrUnreachable reports whether a task has not been told to stop.
func liveOrUnreachable(t *state.Task) bool { return live(t) || t.Unreachable }

// underway reports whether a task should run, and has not ended.
func underway(t *state.Task) bool { return live(t) && !state.Terminal(t.Status.State) }

// ending reports whether a task should no longer run, but has not ended yet.
func ending(t *state.Task) bool { return !live(t) && !state.Terminal(t.Status.State) }

// wasAssigned reports whether a task has got past the scheduler.
func wasAssigned(t *state.Task) bool {
	return state.Rank(t.Status.State) >= state.Rank(swarm.TaskStateAssigned)
}

// usesNode reports whether a task has a node, and uses its resources.
func usesNode(t *state.Task) bool {
	return t.NodeID != "" && wasAssigned(t) && !state.Terminal(t.Status.State)
}

// done reports whether a job's task has completed, which is final.
func done(t *state.Task) bool {
	return t.DesiredState == swarm.TaskStateComplete && t.Status.State == swarm.TaskStateComplete
}

// byAge orders the tasks of a place, oldest first: by the store's index, because clocks may go back. A draft has no
// index yet, and is the newest.
func byAge(a, b *state.Task) int {
	return cmp.Or(
		cmp.Compare(a.Version.Index-1, b.Version.Index-1),
		a.CreatedAt.Compare(b.CreatedAt),
		cmp.Compare(a.ID, b.ID),
	)
}
