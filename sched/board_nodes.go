package sched

import (
	"maps"
	"reflect"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
)

// orphanAfter is how long a node may be down before its tasks are given up.
const orphanAfter = 24 * time.Hour

// node returns the entry of a node, and creates it if necessary.
func (b *board) node(id string) *nodeInfo {
	n := b.nodes[id]
	if n == nil {
		n = &nodeInfo{
			id: id, tasks: map[string]*taskInfo{}, by: map[string]int{},
			ports: map[portKey]int{}, failures: map[revisionKey][]time.Time{},
		}
		b.nodes[id] = n
	}
	return n
}

func (b *board) setNode(id string, n *state.Node) {
	i := b.node(id)
	old := i.node
	i.node = n
	b.nodeChanged(id, old, i)
	b.sourcesChanged(old, n)
	b.data.SetNode(id, n)
	i.hold = time.Time{}
	if i.drain != nil {
		i.drain.pass = -1 // out of date, but its pinned tasks still wait to be marked
	}
	delete(b.held, id)
	delete(b.badDisks, id)
	if n != nil {
		if badDisk(n) {
			b.badDisks[id] = struct{}{}
		}
		i.generic.offer(n.Description.Resources.GenericResources)
		i.hold = holdEnd(n.Downs)
		if i.hold.After(b.now.Add(maxHold)) {
			i.hold = time.Time{} // the clock has gone back since
		} else if i.hold.After(b.now) {
			b.held[id] = i.hold
		}
	}
	b.toPlace.retryAll = true
	if len(b.toAllocate.networks) > 0 {
		b.toAllocate.retryAll = true // the host's own prefixes may have changed
	}
	if old != nil && b.mesh != nil {
		b.mesh.release(old.Mesh.Addr, id)
	}
	delete(b.toAllocate.nodes, id)
	delete(b.toEnforce.orphanAt, id)
	delete(b.toEnforce.removedNodes, id)
	if n == nil {
		if len(i.tasks) == 0 {
			delete(b.nodes, id)
			return
		}
		b.toEnforce.removedNodes[id] = struct{}{}
	} else {
		if b.mesh != nil {
			b.mesh.occupy(n.Mesh.Addr, id, n.CreatedAt)
		}
		if !n.Mesh.Addr.IsValid() {
			b.toAllocate.nodes[id] = struct{}{}
		}
		if down(n) && !n.Down.IsZero() {
			b.toEnforce.orphanAt[id] = n.Down.Add(orphanAfter)
		}
	}
}

// lost reports whether the state of a task can no longer be known, because its node is down or removed. A former holder
// whose disk fails cannot finish stopping its tasks either; they are fenced.
func (b *board) lost(t *state.Task) bool {
	if t.NodeID == "" {
		return false
	}
	n := b.nodes[t.NodeID]
	if n == nil || n.node == nil || down(n.node) {
		return true
	}
	if n.node.Disk.Err == "" || live(t) {
		return false
	}
	left, _ := b.setOf(t, func(s *state.VolumeSet) bool { return s.FormerOn(t.NodeID) != nil })
	return left != nil
}

// allNodes yields the nodes of the swarm.
func (b *board) allNodes(yield func(*state.Node) bool) {
	for _, n := range b.nodes {
		if n.node != nil && !yield(n.node) {
			return
		}
	}
}

// nodeOfTask returns the node of a task, or nil.
func (b *board) nodeOfTask(t *state.Task) *state.Node {
	if n := b.nodes[t.NodeID]; n != nil {
		return n.node
	}
	return nil
}

// silent reports whether a task may still be running on a node that is down, and could continue if the node returns.
func (b *board) silent(t *state.Task) bool {
	n := b.nodeOfTask(t)
	if n == nil || !down(n) {
		return false
	}
	return usesNode(t) && !b.displaced(t)
}

// onDrained reports whether a task has to leave its node. If the node's engine is gone, a task leaves only if its
// container can do no harm beside a replacement. The others wait for the engine, and so do tasks that no other node can
// run.
func (b *board) onDrained(t *state.Task) bool {
	if b.displaced(t) {
		return true
	}
	n := b.nodeOfTask(t)
	if n == nil || !drained(n) || b.retained(t) || b.stopsLast(t) {
		return false
	}
	if !disconnected(n) || n.Spec.Availability == swarm.NodeAvailabilityDrain {
		return true
	}
	return t.Slot > 0 && b.severable(t)
}

// severable reports whether a task may be replaced although its container cannot be stopped (state.Severable).
func (b *board) severable(t *state.Task) bool {
	r := b.service(t.ServiceID).revisions[t.SpecVersion]
	return r == nil || state.Severable(t.Status.State, &r.Spec)
}

// sameOffer reports whether two versions of a node are equal for constraints, platforms and reservations.
func sameOffer(a, b *state.Node) bool {
	x, y := &a.Description, &b.Description
	sameIdentity := a.Role == b.Role && a.Status.Addr == b.Status.Addr && x.Hostname == y.Hostname
	sameLabels := maps.Equal(a.Spec.Labels, b.Spec.Labels) && maps.Equal(x.Engine.Labels, y.Engine.Labels)
	sameMachine := x.Platform == y.Platform && reflect.DeepEqual(x.Resources, y.Resources)
	return sameIdentity && sameLabels && sameMachine
}

// isConfirmed reports whether a task's status can be relied on: it has not ended, and its node has had a session for
// long enough to report an end. After a power cut, the store shows the tasks of absent nodes as running.
func (b *board) isConfirmed(t *state.Task) bool {
	n := b.nodes[t.NodeID]
	if n == nil || b.lost(t) || state.Terminal(t.Status.State) {
		return false
	}

	if b.hasSession != nil && !b.hasSession(t.NodeID) {
		n.missed = b.now
	}
	return b.now.Sub(n.missed) > pollInterval+firstReports
}
