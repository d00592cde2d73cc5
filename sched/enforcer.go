package sched

import (
	"cmp"
	"log/slog"
	"slices"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

// enforcer ends tasks whose node is gone, or has changed and no longer has what they need. The restarter replaces them
// without a delay, because the tasks did not fail.
type enforcer struct {
	b     *board
	draft *draft
	log   *slog.Logger
}

// Swarm's messages for tasks that had to end because their node has changed.
const (
	evictedMessage = "task rejected by constraint enforcer"
	evictedErr     = "assigned node no longer meets constraints"
)

// run evicts the tasks that use drained volumes, and checks the nodes that have changed. It skips nodes that are down,
// paused or drained.
func (e *enforcer) run() {
	b := e.b
	e.volumes()
	for _, id := range sorted(b.toEnforce.changedNodes) {
		i := b.nodes[id]
		if i == nil || i.node == nil {
			continue
		}
		if !down(i.node) && active(i.node) {
			e.node(i, b.toEnforce.changedNodes[id])
		}
	}
	clear(b.toEnforce.changedNodes)
}

// node compares a node's tasks with its current resources. If these are not enough for all reservations, the oldest
// tasks stay.
func (e *enforcer) node(i *nodeInfo, was *state.Node) {
	var tasks []*taskInfo
	for _, t := range i.tasks {
		if liveOrUnreachable(t.Task) && usesNode(t.Task) && t.rev != nil {
			tasks = append(tasks, t)
		}
	}
	slices.SortFunc(tasks, func(x, y *taskInfo) int { return cmp.Or(byAge(x.Task, y.Task), cmp.Compare(x.ID, y.ID)) })
	has := i.node.Description.Resources
	offered := genericStock{}
	offered.offer(has.GenericResources)
	var cpu, memory int64
	for _, t := range tasks {
		if e.misplaced(t, i.node, was) {
			e.evict(t.Task, evictedMessage, evictedErr)
			continue
		}
		old := outgoing(t.place.tasks, t.Task)
		if old != nil && old.NodeID == t.NodeID && t.DesiredState == swarm.TaskStateReady {
			continue // it gets the resources of the old task
		}
		lacksCPU := t.rev.cpu > 0 && t.rev.cpu > has.NanoCPUs-cpu
		lacksMemory := t.rev.memory > 0 && t.rev.memory > has.MemoryBytes-memory
		if lacksCPU || lacksMemory || !offered.holds(t.Task, t.rev) {
			e.evict(t.Task, evictedMessage, evictedErr)
			continue
		}
		cpu += t.rev.cpu
		memory += t.rev.memory
		offered.use(t.Task, t.rev, 1)
	}
}

// misplaced reports whether a task's node has changed so that the service's current spec no longer allows it.
// Tasks that an update is going to move are left to the update.
func (e *enforcer) misplaced(t *taskInfo, now, was *state.Node) bool {
	s := e.b.service(t.ServiceID)
	if s.removed() || s.service.Mode().PerNode() || s.revision() == nil {
		return false // the scaler handles the tasks of global services
	}
	r := s.revision()
	if r.placeable(now) {
		return false
	}
	wasPlaceable := was != nil && r.placeable(was)
	violatesOwnSpec := !t.rev.placeable(now) // then a newer spec is not the only cause
	return wasPlaceable || violatesOwnSpec
}

func (e *enforcer) evict(t *state.Task, message, err string) {
	e.draft.evict(t, message, err)
	e.log.Info("task has to leave its node", "err", err, "node", t.NodeID, "service", t.ServiceID, "task", t.ID,
		reason.LogFiltered)
}

// orphan gives up tasks whose node was removed, or has been down for a day. They count as ended, whatever the node
// does.
func (e *enforcer) orphan() {
	b := e.b
	for _, id := range sorted(b.toEnforce.removedNodes) {
		e.orphanTasks(id, "Task belonged to a node that has been deleted")
	}
	clear(b.toEnforce.removedNodes)
	for _, id := range sorted(b.toEnforce.orphanAt) {
		if !b.toEnforce.orphanAt[id].After(b.now) {
			delete(b.toEnforce.orphanAt, id)
			e.orphanTasks(id, "Task belonged to a node that has been down for too long")
		}
	}
}

// orphanTasks gives up a node's tasks. Unless the node was removed, it may return, so tasks that nothing has replaced
// are spared, and checked again later. That does not hold for tasks with cluster volumes, which others wait for.
func (e *enforcer) orphanTasks(node, message string) {
	n := e.b.nodes[node]
	if n == nil {
		return
	}
	mayReturn := n.node != nil
	for _, id := range sorted(n.tasks) {
		switch t := n.tasks[id]; {
		case state.Terminal(t.Status.State):
		case mayReturn && t.Single(): // a standalone container's network attachment, which nothing replaces
		case mayReturn && liveOrUnreachable(t.Task) && len(t.Volumes) == 0:
			e.b.toEnforce.orphanAt[node] = e.b.now.Add(orphanAfter)
		default:
			e.draft.together() // starts a new unit of changes for each task
			e.draft.setStatus(t.Task, swarm.TaskStateOrphaned, reason.Public(message), reason.Message{})
			e.b.toReconcile.services[t.ServiceID] = struct{}{}
		}
	}
}

// volumes ends the tasks that use drained volumes.
func (e *enforcer) volumes() {
	d := e.b.clusterVolumes
	for _, id := range sorted(d.draining) {
		for _, task := range sorted(d.volumes[id].uses) {
			if t := e.b.tasks[task]; t != nil && liveOrUnreachable(t.Task) && !e.b.lost(t.Task) {
				e.evict(t.Task, drainedMessage, drainedErr)
			}
		}
	}
}
