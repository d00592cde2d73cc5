package sched

import (
	"cmp"
	"maps"
	"slices"

	"github.com/meshswarm/meshswarm/internal/reason"
	"github.com/meshswarm/meshswarm/raft/state"
	"github.com/meshswarm/meshswarm/sched/volumeset"
)

// volumeSets is what the board knows of volume sets. The holder of a set overrides all other rules about volumes. No
// pass drafts a set, so they are read from the view.
type volumeSets struct {
	b       *board
	view    state.View // at the board's index
	count   int
	plan    volumeset.Plan // the last one
	changed bool           // something that it depends on
}

func newVolumeSets(b *board, v state.View) *volumeSets {
	return &volumeSets{b: b, view: v, count: len(v.VolumeSets()), changed: true}
}

// take marks what the changes of a commit affect. v has them, and perhaps later ones that the board is about to take.
func (x *volumeSets) take(v state.View, changes []state.Change) {
	x.view = v
	setsChanged := slices.ContainsFunc(changes, func(ch state.Change) bool {
		return cmp.Or(ch.New, ch.Old).Kind() == state.KindVolumeSet
	})
	x.b.data.SetView(v, setsChanged)
	for _, ch := range changes {
		kind := cmp.Or(ch.New, ch.Old).Kind()
		x.changed = x.changed || kind != state.KindTask || x.plan.Tasks
		if kind != state.KindVolumeSet {
			continue
		}
		old, _ := ch.Old.(*state.VolumeSet)
		next, _ := ch.New.(*state.VolumeSet)
		if old == nil || next == nil {
			x.count = len(v.VolumeSets())
		} else if sameForTasks(old, next) {
			if !maps.Equal(old.Seen, next.Seen) || !slices.Equal(old.Requests, next.Requests) {
				x.b.capacity = true // tasks may have waited for a snapshot
			}
			continue
		}
		x.b.capacity = true
		for _, id := range cmp.Or(old, next).Nodes() {
			for _, t := range v.TasksByNode(id) {
				x.b.touchPlace(t.ServiceID, t.Place())
			}
		}
	}
}

// sameForTasks reports whether two versions of a set let the same tasks run on the same nodes.
func sameForTasks(a, b *state.VolumeSet) bool {
	sameState := a.Open() == b.Open() && a.Behind() == b.Behind() && (a.Change == nil) == (b.Change == nil)
	sameContent := a.Policy == b.Policy && slices.Equal(a.Volumes, b.Volumes)
	return a.Holder == b.Holder && sameState && sameContent
}

// of returns the first set that is accepted among those with volumes of a task, and that volume. nil accepts all.
func (x *volumeSets) of(t *state.Task, accept func(*state.VolumeSet) bool) (*state.VolumeSet, string) {
	i := x.b.tasks[t.ID]
	if x.count == 0 || i == nil || i.rev == nil {
		return nil, ""
	}
	return x.b.data.SetOf(i.rev.data, t, accept)
}

// displaces reports whether a task has to stop, because its volumes leave its node or have left it.
func (x *volumeSets) displaces(t *state.Task) bool {
	if x.count == 0 || !wasAssigned(t) {
		return false
	}
	s, _ := x.of(t, func(s *state.VolumeSet) bool {
		leaves := s.Holder == t.NodeID && !s.Open() && !x.endsOnReturn(s)
		return leaves || s.FormerOn(t.NodeID) != nil
	})
	return s != nil
}

// endsOnReturn reports whether a set is in a failover that is called off if its holder returns. The holder's tasks are
// fenced meanwhile, and need not stop.
func (x *volumeSets) endsOnReturn(s *state.VolumeSet) bool {
	c, holder := s.Change, x.view.Node(s.Holder)
	automaticFailover := c != nil && c.Kind == state.ChangeFailover && !c.ByHand
	return automaticFailover && holder != nil && holder.Disk.Err == ""
}

// retains reports whether a task stays on its drained node until its volumes have been copied to another.
func (x *volumeSets) retains(t *state.Task) bool {
	s, _ := x.of(t, func(s *state.VolumeSet) bool {
		if s.Holder != t.NodeID {
			return false
		}
		retriesMove := s.Unnamed && s.Failed()
		return s.Change != nil || s.Replicated() || retriesMove
	})
	return s != nil && !x.b.nodes[t.NodeID].node.Leaving
}

// awaitSnapshots lets the tasks of a service's new spec wait while a set takes the snapshot from before. It returns the
// others.
func (s *scheduler) awaitSnapshots(r *revisionInfo, tasks []queued) []queued {
	x, service := s.b.sets, s.b.service(r.ServiceID).service
	if x.count == 0 || service == nil {
		return tasks
	}
	if len(r.volumes) == 0 && service.PreStart == nil {
		return tasks
	}
	sets := x.view.VolumeSets()
	return slices.DeleteFunc(slices.Clone(tasks), func(q queued) bool {
		ofNewSpec := q.task.Hook || q.task.SpecVersion == service.SpecVersion
		if q.task.waits != forNode || !ofNewSpec {
			return false
		}
		volumes := s.b.data.Volumes(r.data, q.task.Task)
		for _, set := range sets {
			mounts := slices.ContainsFunc(volumes, func(name string) bool { return slices.Contains(set.Volumes, name) })
			if volumeset.AwaitsSnapshot(x.view, set, service, mounts) {
				s.refuse(q.task.Task, reason.Sprintf("waits for a snapshot of volume %s", set.Name()))
				return true
			}
		}
		return false
	})
}
