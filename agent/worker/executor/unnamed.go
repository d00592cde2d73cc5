package executor

import (
	"context"
	"path"
	"slices"
	"strings"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/worker"
	"github.com/meshswarm/meshswarm/agent/worker/seed"
	"github.com/meshswarm/meshswarm/internal/pointer"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

// With state.LabelKeepUnnamed, a slot gets a named volume in place of each unnamed (anonymous) one, so that its data
// outlives the task. That is a kept volume. The engine fills it from the image, and package seed decides which version
// a task gets.
//
// If the image has regular files at the path, the volume is kept only with state.LabelUnnamedGeneration, and never at a
// known cache such as node_modules (state.IsBuildCache).

func keepsUnnamed(t *state.AssignedTask) bool {
	if !state.KeepsUnnamed(t.ServiceLabels) || !t.Task.GetsKept() {
		return false
	}
	isGlobal := t.Task.Slot == 0
	return !isGlobal || keepsImageFiles(t)
}

// keepsImageFiles reports whether the task's service keeps unnamed volumes even where its image has files.
func keepsImageFiles(t *state.AssignedTask) bool {
	return t.ServiceLabels[state.LabelUnnamedGeneration] != ""
}

// endsWithTask reports whether the task gets a new volume at a path, although its service keeps unnamed volumes.
func (tv *taskVolumes) endsWithTask(at string, image pathSummary) bool {
	if !image.hasFiles {
		return false
	}
	return !keepsImageFiles(tv.task) || state.IsBuildCache(tv.task.Spec.ContainerSpec, at)
}

// keepUnnamed replaces the unnamed volumes in spec that the task's slot keeps, and creates those that it lacks.
func (tv *taskVolumes) keepUnnamed(ctx context.Context, spec *swarm.ContainerSpec) error {
	if !keepsUnnamed(tv.task) {
		return nil
	}

	paths, err := tv.unnamedPaths(ctx, spec)
	if err != nil {
		return err
	}

	spec.Mounts = slices.Clone(spec.Mounts)
	for _, at := range paths {
		key := tv.unnamedKey(at)
		err := tv.versions.withLocked(ctx, []seed.Key{key}, func(inv *inventory) error {
			return tv.mountKept(ctx, inv, key, spec)
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// mountKept mounts the slot's version of a locked volume in spec, unless the volume ends with the task.
func (tv *taskVolumes) mountKept(ctx context.Context, inv *inventory, key seed.Key, spec *swarm.ContainerSpec) error {
	if err := tv.checkImageFiles(ctx, inv.of(key).Current()); err != nil {
		return err
	}

	c, err := tv.chooseKept(ctx, inv, key)
	if c == nil || err != nil {
		return err
	}

	kept := mount.Mount{Type: mount.TypeVolume, Source: c.Volume, Target: key.Path}
	if tv.optionsAt(key.Path).NoCopy {
		kept.VolumeOptions = &mount.VolumeOptions{NoCopy: true}
	}
	others := slices.DeleteFunc(spec.Mounts, func(m mount.Mount) bool { return path.Clean(m.Target) == key.Path })
	spec.Mounts = append(others, kept)

	switch {
	case !keepsImageFiles(tv.task):
		c.ForData, c.Quiet = true, false
	case state.IsBuildCache(tv.task.Spec.ContainerSpec, key.Path):
		c.ForData = false
	default:
		tv.expectData(inv, c)
	}
	return tv.versions.take(c, tv.task.Task.ID)
}

// optionsAt returns the options of the task's volume at a path. They are zero if only the image declares it.
func (tv *taskVolumes) optionsAt(at string) mount.VolumeOptions {
	for _, m := range tv.task.Spec.ContainerSpec.Mounts {
		if path.Clean(m.Target) == at {
			return pointer.Value(m.VolumeOptions)
		}
	}
	return mount.VolumeOptions{}
}

// unnamedPaths returns where the task has unnamed volumes.
func (tv *taskVolumes) unnamedPaths(ctx context.Context, spec *swarm.ContainerSpec) ([]string, error) {
	if tv.task.Task.OtherImage {
		return tv.pathsForOtherImage(ctx, spec)
	}

	declared, err := tv.declaredVolumes(ctx)
	return state.UnnamedPaths(spec, declared), err
}

// declaredVolumes returns the VOLUMEs of the task's image, as clean paths.
func (tv *taskVolumes) declaredVolumes(ctx context.Context) (map[string]struct{}, error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	image, err := tv.engine.api.ImageInspect(ctx, tv.image.name)
	if err != nil || image.Config == nil {
		return nil, wrap("inspect image", err)
	}
	declared := map[string]struct{}{}
	for at := range image.Config.Volumes {
		declared[path.Join("/", at)] = struct{}{}
	}
	return declared, nil
}

func (tv *taskVolumes) unnamedKey(at string) seed.Key {
	t := tv.task
	return seed.Key{Service: t.Task.ServiceName, Slot: t.Task.Slot, Path: at, Renewal: state.Renewal(t.ServiceLabels)}
}

// chooseKept returns the slot's version for the task, or nil if the volume is not kept.
func (tv *taskVolumes) chooseKept(ctx context.Context, inv *inventory, key seed.Key) (*seed.Version, error) {
	mountable := func() seed.Versions {
		return slices.DeleteFunc(inv.of(key), func(c *seed.Version) bool { return !tv.mayMount(c) })
	}
	if c := mountable().Only(); c != nil {
		hasKnownChanges := c.Changed && !c.Foreign
		if hasKnownChanges || !keepsImageFiles(tv.task) {
			return c, nil
		}
	}
	at := tv.imagePath(ctx, key.Path)
	summary, err := at.summary()
	if err != nil {
		return nil, err
	}
	if err := tv.versions.recognize(ctx, inv, key, summary.seedID, at.list); err != nil {
		return nil, err
	}
	c := tv.keptVersion(mountable(), summary.seedID, "")
	switch {
	case c != nil && c.Changed:
		return c, nil
	case tv.endsWithTask(key.Path, summary):
		return nil, nil
	case c != nil:
		return c, nil
	}
	files, err := at.list()
	if err != nil {
		return nil, err
	}
	c = newKept(key, tv.task.ServiceLabels[state.LabelStack])
	for name, value := range tv.optionsAt(key.Path).Labels {
		if isOurs := c.Labels[name] != "" || strings.HasPrefix(name, "meshswarm"); !isOurs {
			c.Labels[name] = value
		}
	}
	c.SeedID = summary.seedID
	return c, tv.createVersion(ctx, inv, c, files)
}

// mayMount reports whether the task may mount a version. An adopted one ends with the old task, so only a hook may.
func (tv *taskVolumes) mayMount(c *seed.Version) bool { return !c.Adopted || tv.task.Task.SharesKept }

// keptVersion chooses among the versions of a kept volume. A files task shares the version of a task that is still
// starting. A hook shares the old task's, unless that is unchanged and the hook's image has other files.
func (tv *taskVolumes) keptVersion(all seed.Versions, seedID, mounted string) *seed.Version {
	if current := all.Current(); current != nil && current.Running {
		suitsHook := tv.task.Task.SharesKept && current.SeedID == seedID
		if tv.task.Task.Files || suitsHook {
			return current
		}
	}
	return all.Exclusive(seedID, mounted)
}

// awaitKept returns a temporary error while another container can write to one of the kept volumes in mounts. If the
// service shares its volumes, a kept volume that it mounts by name is exempt.
func (c *controller) awaitKept(ctx context.Context, mounts []container.MountPoint) error {
	var shared []string
	if c.task.ServiceLabels[state.LabelVolumePlacement] == state.VolumesShared {
		shared = state.LocalVolumes(c.task.Spec.ContainerSpec)
	}
	for _, m := range mounts {
		if !state.IsKept(m.Name) || slices.Contains(shared, m.Name) {
			continue
		}
		user, err := c.containers.runningWriter(ctx, m.Name)
		if err != nil {
			return worker.Temporary(err)
		}
		if user != "" {
			return awaitOldTasks("waits to be the only writer of %s: volume %s is in use by %s",
				m.Destination, m.Name, reason.Private(user))
		}
	}
	return nil
}

// unnamed reports whether a mount is a writable unnamed volume, kept or not.
func unnamed(m container.MountPoint) bool {
	return m.RW && (state.IsKept(m.Name) || randomName.MatchString(m.Name))
}
