package sched

import (
	"cmp"
	"log/slog"
	"maps"
	"reflect"
	"slices"
	"strings"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/internal/reason"
	"github.com/meshswarm/meshswarm/raft/state"
)

// Swarm's messages for tasks that had to end because their node has changed.
const (
	evictedMessage = "task rejected by constraint enforcer"
	evictedErr     = "assigned node no longer meets constraints"
)

// enforcer ends tasks whose node has changed and no longer has what they need. The restart supervisor replaces them
// without a delay, because the tasks did not fail.
type enforcer struct {
	b   *board
	log *slog.Logger
}

// run checks the nodes that have changed. Nodes that get no new tasks keep theirs.
func (e *enforcer) run() {
	b := e.b
	e.volumes()
	for _, id := range sorted(b.changedNodes) {
		i, was := b.nodes[id], b.changedNodes[id]
		if i == nil || i.node == nil || down(i.node) ||
			i.node.Spec.Availability != swarm.NodeAvailabilityActive && i.node.Spec.Availability != "" {
			continue
		}
		e.node(i, was)
	}
	clear(b.changedNodes)
}

// node compares a node's tasks with its current resources. If these are not enough for all reservations, the oldest
// tasks stay.
func (e *enforcer) node(i *nodeInfo, was *state.Node) {
	var tasks []*taskInfo
	for _, t := range i.tasks {
		if (live(t.Task) || t.Unreachable) && !state.Terminal(t.Status.State) && !preassigned(t.Task) && t.rev != nil {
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
		if old := outgoing(t.place.tasks, t.Task); old != nil && old.NodeID == t.NodeID &&
			t.DesiredState == swarm.TaskStateReady {
			continue // it gets the resources of the old task
		}
		lacks := t.rev.cpu > 0 && t.rev.cpu > has.NanoCPUs-cpu ||
			t.rev.memory > 0 && t.rev.memory > has.MemoryBytes-memory ||
			!offered.holds(t.Task, t.rev)
		if lacks {
			e.evict(t.Task, evictedMessage, evictedErr)
			continue
		}
		cpu += t.rev.cpu
		memory += t.rev.memory
		offered.use(t.Task, t.rev, 1)
	}
}

// misplaced reports whether the service's current spec does not allow a task's node because of a change of the node.
// Tasks that an update is going to move are left to the update.
func (e *enforcer) misplaced(t *taskInfo, now, was *state.Node) bool {
	s := e.b.service(t.ServiceID)
	if s.service == nil || s.service.PendingDelete || s.service.Mode().PerNode() || s.revision() == nil {
		return false // the tasks of nodes are reconciled with these
	}
	r := s.revision()
	if r.placeable(now) {
		return false
	}
	return was != nil && r.placeable(was) || !t.rev.placeable(now)
}

func (e *enforcer) evict(t *state.Task, message, err string) {
	e.b.evict(t, message, err)
	e.log.Info("task has to leave its node", "err", err, "node", t.NodeID, "service", t.ServiceID, "task", t.ID)
}

// evict ends a task, and lets another one replace it without a delay.
func (b *board) evict(t *state.Task, message, err string) {
	b.together()
	c := *t
	c.Evicted = true
	c.Status.Timestamp, c.Status.State = b.now, swarm.TaskStateRejected
	c.SetMessages(b.level(), reason.Public(message), reason.Public(err))
	b.put(&c)
	b.dirty[t.ServiceID] = struct{}{}
}

// placeable reports whether a node satisfies the constraints and has a suitable platform.
func (i *revisionInfo) placeable(n *state.Node) bool {
	return i.constraints.match(n) && i.platformFits(n)
}

// holds reports whether the node still has the resources that were assigned to a task, in addition to those used by
// others.
func (s genericStock) holds(t *state.Task, r *revisionInfo) bool {
	if len(t.GenericResources) == 0 {
		return !slices.ContainsFunc(r.generic, func(g genericNeed) bool { return s.free(g.kind) < g.amount })
	}
	for _, g := range genericNeeds(t.GenericResources) {
		if s.free(g.kind) < g.amount {
			return false
		}
	}
	for _, g := range t.GenericResources {
		if n := g.NamedResourceSpec; n != nil && !slices.Contains(s[strings.ToLower(n.Kind)].named, n.Value) {
			return false
		}
	}
	return true
}

// nodeChanged marks what a change of a node affects. i is the node's current version.
func (b *board) nodeChanged(id string, old *state.Node, i *nodeInfo) {
	n := i.node
	known := old != nil && n != nil
	if known && old.Status.State == n.Status.State && old.Spec.Availability == n.Spec.Availability &&
		old.Leaving == n.Leaving && sameOffer(old, n) {
		return
	}
	b.touchNode(id)
	for _, t := range i.tasks {
		b.touchPlace(t.ServiceID, t.Place())
	}
	if _, waits := b.changedNodes[id]; !waits && n != nil {
		b.changedNodes[id] = old
	}
}

// touchNode marks the services that have a task on each node, or are rebalanced automatically.
func (b *board) touchNode(id string) {
	for s := range b.global {
		b.touchPlace(s, state.Place{NodeID: id})
	}
	for s := range b.autoRebalanced {
		b.touch(s)
	}
}

// sameOffer reports whether two versions of a node are equal for constraints, platforms and reservations.
func sameOffer(a, b *state.Node) bool {
	x, y := &a.Description, &b.Description
	return a.Role == b.Role && a.Status.Addr == b.Status.Addr && x.Hostname == y.Hostname && x.Platform == y.Platform &&
		maps.Equal(a.Spec.Labels, b.Spec.Labels) && maps.Equal(x.Engine.Labels, y.Engine.Labels) &&
		reflect.DeepEqual(x.Resources, y.Resources)
}
