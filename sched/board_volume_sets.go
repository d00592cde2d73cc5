package sched

import (
	"cmp"
	"maps"
	"slices"

	"github.com/meshswarm/meshswarm/sched/volumeset"
	"github.com/meshswarm/meshswarm/state"
)

// volumeSets is what the board knows of volume sets. The holder of a set overrides all other rules about volumes. No
// pass drafts a set, so they are read from the board's view.
type volumeSets struct {
	count   int
	plan    volumeset.Plan // the last one
	changed bool           // something that the plan depends on has changed
}

// takeSets marks the work that a commit causes for volume sets and their tasks. v includes the commit's changes, and
// perhaps later ones that the board is about to apply.
func (b *board) takeSets(v state.View, changes []state.Change) {
	b.view = v
	setsChanged := slices.ContainsFunc(changes, func(ch state.Change) bool {
		return cmp.Or(ch.New, ch.Old).Kind() == state.KindVolumeSet
	})
	b.data.SetView(v, setsChanged)
	for _, ch := range changes {
		kind := cmp.Or(ch.New, ch.Old).Kind()
		b.sets.changed = b.sets.changed || kind != state.KindTask || b.sets.plan.Tasks
		if kind != state.KindVolumeSet {
			continue
		}
		old, _ := ch.Old.(*state.VolumeSet)
		next, _ := ch.New.(*state.VolumeSet)
		if old == nil || next == nil {
			b.sets.count = len(v.VolumeSets())
		} else if sameForTasks(old, next) {
			if !maps.Equal(old.Seen, next.Seen) || !slices.Equal(old.Requests, next.Requests) {
				b.toPlace.retryAll = true // tasks may have waited for a snapshot
			}
			continue
		}
		b.toPlace.retryAll = true
		for _, id := range cmp.Or(old, next).Nodes() {
			for _, t := range v.TasksByNode(id) {
				b.touchPlace(t.ServiceID, t.Place())
			}
		}
	}
}

// volumeSets returns the sets of the board's present view.
func (b *board) volumeSets() []*state.VolumeSet { return b.view.VolumeSets() }

// sameForTasks reports whether two versions of a set let the same tasks run on the same nodes.
func sameForTasks(a, b *state.VolumeSet) bool {
	sameState := a.Open() == b.Open() && a.Behind() == b.Behind() && (a.Change == nil) == (b.Change == nil)
	sameContent := a.Policy == b.Policy && a.Unnamed == b.Unnamed && slices.Equal(a.Volumes, b.Volumes)
	sameUsers := a.InPlace == b.InPlace && (!b.InPlace || slices.Equal(a.Users, b.Users))
	return a.Holder == b.Holder && sameState && sameContent && sameUsers
}

// setOf returns the first set that contains one of a task's volumes and satisfies accept, and that volume's name. A nil
// accept matches every set.
func (b *board) setOf(t *state.Task, accept func(*state.VolumeSet) bool) (*state.VolumeSet, string) {
	i := b.tasks[t.ID]
	if b.sets.count == 0 || i == nil || i.rev == nil {
		return nil, ""
	}
	return b.data.SetOf(i.rev.data, t, accept)
}

// displaced reports whether a task has to stop, because its volumes leave its node or have left it.
func (b *board) displaced(t *state.Task) bool {
	if b.sets.count == 0 || !wasAssigned(t) {
		return false
	}
	if b.data.IsRestoredUnder(t) {
		return true
	}
	s, _ := b.setOf(t, func(s *state.VolumeSet) bool {
		leaves := s.Holder == t.NodeID && !s.Open() && !b.endsOnReturn(s)
		return leaves || s.FormerOn(t.NodeID) != nil
	})
	return s != nil
}

// endsOnReturn reports whether a set is in a failover that is called off if its holder returns. The holder's tasks are
// fenced meanwhile, and need not stop.
func (b *board) endsOnReturn(s *state.VolumeSet) bool {
	c, holder := s.Change, b.view.Node(s.Holder)
	automaticFailover := c != nil && c.Kind == state.ChangeFailover && !c.ByHand
	return automaticFailover && holder != nil && holder.Disk.Err == ""
}

// retained reports whether a task stays on its drained node until its volumes have been copied to another.
func (b *board) retained(t *state.Task) bool {
	s, _ := b.setOf(t, func(s *state.VolumeSet) bool {
		if s.Holder != t.NodeID {
			return false
		}
		retriesMove := s.Unnamed && s.Failed() && !s.HasOnlyCaches(b.view.Node(s.Holder))
		return s.Change != nil || s.Replicated() || retriesMove
	})
	return s != nil && !b.nodes[t.NodeID].node.Leaving
}
