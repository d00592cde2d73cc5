package sched

import (
	"slices"

	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
)

// Some volumes start with files, from an image or a checkout. While no task has changed such a
// volume, the node gives each seed its own version, and tasks can overlap. A changed one has a single version, whose
// files the node updates only while no task of another version runs. The seeder stops those of other services.

// updatedVolume returns the name of a volume that tasks have changed, and into which the revision t brings other files
// than the revision older, or "". A service that has no files of its own for the volume accepts any.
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

func isChanged(n *state.Node, m mount.Mount) bool {
	v := n.Volume(m.Source)
	return v != nil && !v.Unchanged
}
