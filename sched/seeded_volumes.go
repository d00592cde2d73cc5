package sched

import (
	"slices"

	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/raft/state"
)

// The order of updates for volumes that start with files, from an image or a checkout. While no task has changed such a
// volume, the node gives each version its own copy, and tasks can overlap. A changed one has a single copy, whose files
// the node updates only while no task of another version runs. The seeder stops those of other services.

// keepsUnnamed reports whether a task has a kept volume, to which its successor must not write beside it.
func (b *board) keepsUnnamed(n *nodeInfo, t *state.Task) bool {
	spec := &b.service(t.ServiceID).service.Spec
	hasCopies := spec.Labels[state.LabelUnnamedGeneration] != ""
	return slices.ContainsFunc(n.node.Paths, func(p state.DataPath) bool {
		replaceable := hasCopies && p.Unused
		return p.KeptFor(spec) && p.Slot == t.Slot && !replaceable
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

// updatedVolume returns a changed volume into which a task brings other files than an older task on its node has, or
// "". A service without a seed for the volume takes its files as they come.
func updatedVolume(n *state.Node, t, older *revisionInfo) string {
	own, theirs := t.Spec.ContainerSpec, older.Spec.ContainerSpec
	if own == nil || theirs == nil {
		return ""
	}
	for _, m := range own.Mounts {
		files := state.SeedOf(own, m)
		if files == nil || !isChanged(n, m) {
			continue
		}
		for _, other := range theirs.Mounts {
			if other.Source != m.Source {
				continue
			}
			former := state.SeedOf(theirs, other)
			firstSeed := former == nil && t.ServiceID == older.ServiceID
			otherSeed := former != nil && former.SecretID != files.SecretID
			if firstSeed || otherSeed {
				return m.Source
			}
		}
	}
	return ""
}

// withOlderFiles returns the tasks that have to end before the node can update a volume's files for t.
func (b *board) withOlderFiles(t *taskInfo) (older []*taskInfo) {
	n := b.nodes[t.NodeID]
	if n == nil || n.node == nil || !t.rev.hasSeeds() {
		return nil
	}
	for _, id := range sorted(n.tasks) {
		o := n.tasks[id]
		mayRun := o.DesiredState != swarm.TaskStateReady && !state.Terminal(o.Status.State)
		if mayRun && o.rev != nil && updatedVolume(n.node, t.rev, o.rev) != "" {
			older = append(older, o)
		}
	}
	return older
}

// hasSeeds reports whether a revision, which may be nil, mounts a volume that starts with the files of a checkout.
func (i *revisionInfo) hasSeeds() bool {
	return i != nil && i.Spec.ContainerSpec != nil && slices.ContainsFunc(i.Spec.ContainerSpec.Mounts, state.IsSeeded)
}

func awaitsOldTasks(t *state.Task) bool {
	return live(t) && t.Status.State == swarm.TaskStateStarting && state.ObservedOf(t.Status).AwaitsOldTasks
}

func beginsToAwaitOldTasks(old, t *state.Task) bool {
	return awaitsOldTasks(t) && !state.ObservedOf(old.Status).AwaitsOldTasks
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
		all = all || s.revision().hasSeeds()
	}
	return all
}
