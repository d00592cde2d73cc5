package swarmtest

import (
	"cmp"
	"maps"
	"path"
	"slices"
	"strconv"

	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/worker"
	"github.com/meshswarm/meshswarm/state"
)

// Mount is a place on its machine's disk where a container has files. Containers write to all their writable mounts,
// except those with their image's settings (DeclareSettings).
type Mount struct {
	Target string
	// Source is the name of a volume, or a path of the machine. It is empty for an unnamed volume that is not kept.
	Source string
	// Found is what was there when the container started.
	Found Write

	isWritten bool
	// isOfNode is set if other nodes may have other files under the same Source.
	isOfNode bool
}

// Mount returns the container's mount at a path. It is zero if there is none.
func (c Container) Mount(target string) Mount {
	for _, m := range c.Mounts {
		if m.Target == target {
			return m
		}
	}
	return Mount{}
}

// DeclareVolumes gives an image VOLUMEs. The image has no files there.
func (s *Swarm) DeclareVolumes(image string, paths ...string) {
	declared := map[string]struct{}{}
	for _, at := range paths {
		declared[at] = struct{}{}
	}
	s.imageVolumes.Store(image, declared)
}

// DeclareSettings names the paths that an image's program only reads, even if their mounts are writable.
func (s *Swarm) DeclareSettings(image string, paths ...string) { s.imageSettings.Store(image, paths) }

// prepareMounts creates the volumes and directories that a task lacks, as agent/worker/executor does.
func (n *Node) prepareMounts(t state.AssignedTask) (mounts []Mount, _ error) {
	defer n.disk.changed()
	spec := t.Spec.ContainerSpec
	names := state.NewPlaceholders(&t.Task, t.ServiceLabels, n.Name, swarm.Platform{})
	stored, _ := n.swarm.imageSettings.Load(spec.Image)
	settings, _ := stored.([]string)

	for _, m := range spec.Mounts {
		source, err := names.Expand(cmp.Or(state.BoundPath(m), m.Source))
		if err != nil {
			return nil, err
		}

		prepared := Mount{Target: path.Clean(m.Target), Source: source}
		prepared.isWritten = !m.ReadOnly && !slices.Contains(settings, prepared.Target)

		switch {
		case state.BoundPath(m) != "":
			prepared.isOfNode = true
			err = n.disk.mountDirectory(source, m)
		case slices.Contains(state.LocalVolumes(spec), m.Source):
			prepared.isOfNode = source == m.Source && hasVolumesPerNode(t)
			err = worker.Temporary(n.disk.mountVolume(source, volumeLabels(t, m.VolumeOptions)))
		default:
			continue
		}
		if err != nil {
			return nil, err
		}

		mounts = append(mounts, prepared)
	}

	return append(mounts, n.prepareUnnamed(t)...), nil
}

func (n *Node) prepareUnnamed(t state.AssignedTask) (mounts []Mount) {
	stored, _ := n.swarm.imageVolumes.Load(t.Spec.ContainerSpec.Image)
	declared, _ := stored.(map[string]struct{})

	for _, at := range state.UnnamedPaths(t.Spec.ContainerSpec, declared) {
		m := Mount{Target: at}
		if state.KeepsUnnamed(t.ServiceLabels) && t.Task.GetsKept() {
			labels := volumeLabels(t, nil)
			labels[labelKeptAt] = at
			m.Source = n.disk.mountKept(labels)
			m.isWritten = true
		}
		mounts = append(mounts, m)
	}

	return mounts
}

// hasVolumesPerNode reports whether a task shows that its service may use a volume's name on several nodes.
func hasVolumesPerNode(t state.AssignedTask) bool {
	mayStartEmpty := t.ServiceLabels[state.LabelVolumeWait] != ""
	spreads := t.Task.Slot > 1 && t.ServiceLabels[state.LabelVolumePlacement] != state.VolumesShared
	return t.Task.Slot == 0 || spreads || mayStartEmpty
}

// volumeLabels returns the labels of a volume that is created for a task. options may be nil.
func volumeLabels(t state.AssignedTask, options *mount.VolumeOptions) map[string]string {
	labels := map[string]string{state.LabelService: t.Task.ServiceName, state.LabelSlot: strconv.Itoa(t.Task.Slot)}
	if options != nil {
		maps.Copy(labels, options.Labels)
	}
	return labels
}
