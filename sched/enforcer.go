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
		i := b.nodes[id]
		if i == nil || i.node == nil {
			continue
		}
		if !down(i.node) && active(i.node) {
			e.node(i, b.changedNodes[id])
		}
	}
	clear(b.changedNodes)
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

// misplaced reports whether the service's current spec does not allow a task's node because of a change of the node.
// Tasks that an update is going to move are left to the update.
func (e *enforcer) misplaced(t *taskInfo, now, was *state.Node) bool {
	s := e.b.service(t.ServiceID)
	if s.removed() || s.service.Mode().PerNode() || s.revision() == nil {
		return false // the tasks of nodes are reconciled with these
	}
	r := s.revision()
	if r.placeable(now) {
		return false
	}
	wasPlaceable := was != nil && r.placeable(was)
	return wasPlaceable || !t.rev.placeable(now)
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
	if known && sameAvailability(old, n) && sameOffer(old, n) {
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

func sameAvailability(a, b *state.Node) bool {
	return a.Status.State == b.Status.State && a.Spec.Availability == b.Spec.Availability && a.Leaving == b.Leaving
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
	sameIdentity := a.Role == b.Role && a.Status.Addr == b.Status.Addr && x.Hostname == y.Hostname
	sameLabels := maps.Equal(a.Spec.Labels, b.Spec.Labels) && maps.Equal(x.Engine.Labels, y.Engine.Labels)
	sameMachine := x.Platform == y.Platform && reflect.DeepEqual(x.Resources, y.Resources)
	return sameIdentity && sameLabels && sameMachine
}
