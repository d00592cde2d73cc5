package sched

import (
	"slices"

	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/raft/state"
)

// The order of updates for volumes that start with files, from an image or a checkout. While no task has changed such a
// volume, the node gives each version its own copy, and tasks can overlap. A changed one has a single copy, whose files
// the node updates only while no older task of the service runs.

// keepsUnnamed reports whether a task has a kept volume, to which its successor must not write beside it.
func (b *board) keepsUnnamed(n *nodeInfo, t *state.Task) bool {
	spec := &b.service(t.ServiceID).service.Spec
	hasCopies := spec.Labels[state.LabelUnnamedGeneration] != ""
	return slices.ContainsFunc(n.node.Paths, func(p state.DataPath) bool {
		return p.KeptFor(spec) && p.Slot == t.Slot && !(hasCopies && p.Unused)
	})
}

// hasChangedVolume reports whether a task's node has found data in a volume that had none when the task started.
func (b *board) hasChangedVolume(r *revisionInfo, t *state.Task) bool {
	n := b.nodes[t.NodeID]
	if n == nil || n.node == nil {
		return false
	}
	return b.keepsUnnamed(n, t) || slices.ContainsFunc(state.WritableMounts(&r.Spec), func(m mount.Mount) bool {
		return state.IsSeeded(m) && isChanged(n.node, m)
	})
}

func isChanged(n *state.Node, m mount.Mount) bool {
	v := n.Volume(m.Source)
	return v != nil && !v.Unchanged
}

// updatesFilesOf reports whether a task brings other files into a changed volume that an older task on its node has.
func updatesFilesOf(n *state.Node, t, older *revisionInfo) bool {
	own, theirs := t.Spec.ContainerSpec, older.Spec.ContainerSpec
	if own == nil || theirs == nil {
		return false
	}
	for _, m := range own.Mounts {
		files := state.SeedOf(own, m)
		if files == nil || !isChanged(n, m) {
			continue
		}
		for _, other := range theirs.Mounts {
			former := state.SeedOf(theirs, other)
			if other.Source == m.Source && (former == nil || former.SecretID != files.SecretID) {
				return true
			}
		}
	}
	return false
}

func beginsToAwaitOldTasks(old, t *state.Task) bool {
	return t.Status.State == swarm.TaskStateStarting && state.ObservedOf(t.Status).AwaitsOldTasks &&
		!state.ObservedOf(old.Status).AwaitsOldTasks
}

// clearTheWay stops the old tasks for which new ones wait on their nodes. It reports whether all places have to change
// at once, because their tasks share the volume.
func (u *updater) clearTheWay(s *serviceInfo, r *rollout) (all bool) {
	for _, p := range sortedPlaces(r.work) {
		t := u.b.tasks[r.work[p]]
		if t == nil || !live(t.Task) || !state.ObservedOf(t.Status).AwaitsOldTasks {
			continue
		}
		u.stopOthers(s.currentTasks(p), t.ID)
		if c := s.revision().Spec.ContainerSpec; c != nil && slices.ContainsFunc(c.Mounts, state.IsSeeded) {
			all = true
		}
	}
	return all
}
