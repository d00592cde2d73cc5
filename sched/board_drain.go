package sched

import (
	"slices"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/sched/locality"
	"github.com/meshswarm/meshswarm/state"
)

// A task is pinned if no other node can take its place. Stopping it takes its service down, or a member of its cluster,
// so a drain does that last.

// drainInfo says which tasks stay on a drained node for now. It holds for one pass.
type drainInfo struct {
	pass int
	// keepsPinned is set while other tasks are leaving, and for a reboot, whose shutdown stops the pinned ones.
	keepsPinned bool
	pinned      set
}

// Pinned returns the IDs of the tasks on a node that no other node can run, apart from those that have ended.
func Pinned(v state.View, nodeID string, now time.Time) []string {
	b := newBoard(v, now)
	return sorted(b.pinnedOn(b.node(nodeID)))
}

func (b *board) pinnedOn(n *nodeInfo) set {
	pinned := set{}
	for id, t := range n.tasks {
		if !state.Terminal(t.Status.State) && b.isPinned(t) {
			pinned[id] = struct{}{}
		}
	}
	return pinned
}

// isPinned reports whether only its own node can run a task of a service that is not a job. A task whose volumes a
// drain moves is not pinned, unless they are stuck.
func (b *board) isPinned(t *taskInfo) bool {
	s := b.services[t.ServiceID]
	switch {
	case s == nil, s.removed(), s.revision() == nil, s.service.Mode().Job(), t.Hook, b.displaced(t.Task):
		return false
	case s.service.Mode().PerNode():
		return true
	}

	moves := func(set *state.VolumeSet) bool {
		return set.Holder == t.NodeID && (set.Change != nil || set.Replicated())
	}
	if set, _ := b.setOf(t.Task, moves); set != nil {
		return set.Change == nil && set.Problem != "" && drained(b.nodeOfTask(t.Task))
	}

	r := s.revision()
	if b.isTiedToNode(r, t.Task) {
		return true
	}
	filters := newFilterRun(r, b.now)
	for _, other := range b.nodes {
		if other.id != t.NodeID && other.node != nil && filters.fits(other) {
			return false
		}
	}
	return true
}

// isTiedToNode reports whether the replacement of a task would wait for the data on the task's node.
func (b *board) isTiedToNode(r *revisionInfo, t *state.Task) bool {
	if !b.data.MayTie(r.data) {
		return false
	}

	next := &state.Task{ServiceID: t.ServiceID, ServiceName: t.ServiceName, Slot: t.Slot, SpecVersion: r.SpecVersion}
	isElsewhere := func(at locality.Location) bool { return at.Node.ID != t.NodeID }
	return slices.ContainsFunc(b.data.Ties(r.data, next), func(tie locality.Tie) bool {
		return len(tie.Locations) > 0 && !tie.Loose && !slices.ContainsFunc(tie.Locations, isElsewhere)
	})
}

// drainOf returns the state of a node's drain, or nil unless a user has drained the node and it can keep tasks.
func (b *board) drainOf(n *nodeInfo) *drainInfo {
	if n == nil || n.node == nil || n.node.Spec.Availability != swarm.NodeAvailabilityDrain {
		return nil
	}
	if n.node.Leaving || n.node.Status.State != swarm.NodeStateReady {
		return nil
	}
	if n.drain != nil && n.drain.pass == b.pass {
		return n.drain
	}

	d := &drainInfo{pass: b.pass, pinned: b.pinnedOn(n), keepsPinned: state.IsDrainedForReboot(&n.node.Spec)}
	for id, t := range n.tasks {
		_, isPinned := d.pinned[id]
		if !isPinned && t.ServiceID != "" && !state.Terminal(t.Status.State) {
			d.keepsPinned = true
		}
	}
	n.drain = d
	return d
}

// stopsLast reports whether a task stays on its drained node for now, because it is pinned.
func (b *board) stopsLast(t *state.Task) bool {
	d := b.drainOf(b.nodes[t.NodeID])
	if d == nil || !d.keepsPinned {
		return false
	}
	_, isPinned := d.pinned[t.ID]
	return isPinned
}

// markPinned marks the pinned tasks of a drained node, after another task there has ended.
func (b *board) markPinned(nodeID string) {
	n := b.nodes[nodeID]
	if n == nil || n.drain == nil || !n.drain.keepsPinned {
		return
	}
	for id := range n.drain.pinned {
		if t := b.tasks[id]; t != nil {
			b.touchPlace(t.ServiceID, t.Place())
		}
	}
}
