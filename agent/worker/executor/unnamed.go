package executor

import (
	"cmp"
	"context"
	"errors"
	"path"
	"slices"
	"sync"

	cerrdefs "github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/worker"
	"github.com/meshswarm/meshswarm/agent/worker/seed"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/projectfiles"
	"github.com/meshswarm/meshswarm/state/reason"
)

// With state.LabelKeepUnnamed, a slot gets a named volume in place of each unnamed (anonymous) one, so that its data
// outlives the task. That is a kept volume. The engine fills it from the image, and package seed decides which version
// a task gets.
//
// If the image has regular files at the path, the volume is kept only with state.LabelUnnamedGeneration, and never
// below a project's mount. A volume there only shields the image's files, such as node_modules, so each task gets a new
// one.

func keepsUnnamed(t *state.AssignedTask) bool {
	if !state.KeepsUnnamed(t.ServiceLabels) || (t.Task.Hook && !t.Task.Files) {
		return false
	}
	isGlobal := t.Task.Slot == 0
	return !isGlobal || keepsImageFiles(t)
}

// keepsImageFiles reports whether the task's service keeps unnamed volumes even where its image has files.
func keepsImageFiles(t *state.AssignedTask) bool {
	return t.ServiceLabels[state.LabelUnnamedGeneration] != ""
}

// keepUnnamed replaces the unnamed volumes in spec that the task's slot keeps, and creates those that it lacks.
func (tv *taskVolumes) keepUnnamed(ctx context.Context, spec *swarm.ContainerSpec) error {
	if !keepsUnnamed(tv.task) {
		return nil
	}
	declared, err := tv.declaredVolumes(ctx)
	if err != nil {
		return err
	}
	spec.Mounts = slices.Clone(spec.Mounts)
	for _, at := range state.UnnamedPaths(spec, declared) {
		_, isDeclared := declared[at]
		isShield := !isDeclared && state.IsBelowProject(tv.task.Spec.ContainerSpec, at)
		key := tv.unnamedKey(at)
		err := tv.versions.withLocked(ctx, []seed.Key{key}, func(inv *inventory) error {
			c, err := tv.chooseKept(ctx, inv, key)
			if c == nil || err != nil {
				return err
			}
			others := slices.DeleteFunc(spec.Mounts, func(m mount.Mount) bool { return path.Clean(m.Target) == at })
			spec.Mounts = append(others, mount.Mount{Type: mount.TypeVolume, Source: c.Volume, Target: at})
			switch {
			case !keepsImageFiles(tv.task):
				c.ForData, c.Quiet = true, false
			case isShield && servesClients(tv.task):
				c.ForData = false
			default:
				tv.expectData(inv, c)
			}
			return tv.versions.take(c, tv.task.Task.ID)
		})
		if err != nil {
			return err
		}
	}
	return nil
}

func (tv *taskVolumes) unnamedPaths(ctx context.Context, spec *swarm.ContainerSpec) ([]string, error) {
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
		return slices.DeleteFunc(inv.of(key), func(c *seed.Version) bool { return c.Adopted })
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
	followsImage := !keepsImageFiles(tv.task) || state.IsBelowProject(tv.task.Spec.ContainerSpec, key.Path)
	switch {
	case c != nil && c.Changed:
		return c, nil
	case summary.hasFiles && followsImage:
		return nil, nil
	case c != nil:
		return c, nil
	}
	files, err := at.list()
	if err != nil {
		return nil, err
	}
	c = newKept(key, tv.task.ServiceLabels[state.LabelStack])
	c.SeedID = summary.seedID
	return c, tv.createVersion(ctx, inv, c, files)
}

// keptVersion chooses among the versions of a kept volume. A files task shares the version of a task that is still
// starting.
func (tv *taskVolumes) keptVersion(all seed.Versions, seedID, mounted string) *seed.Version {
	if current := all.Current(); tv.task.Task.Files && current != nil && current.Running {
		return current
	}
	return all.Exclusive(seedID, mounted)
}

// imagePath reads the files that an image has below a path.
type imagePath struct {
	// list lists the files. It reads the image only once.
	list func() (seed.Files, error)
	// summaries has the results of summary for all images, and key identifies this one.
	summaries *pathSummaries
	key       string
}

// pathSummaries has a pathSummary for each imagePath.key that any task of the node has looked at.
type pathSummaries struct{ byKey sync.Map }

type pathSummary struct {
	seedID   string
	hasFiles bool
}

func (tv *taskVolumes) imagePath(ctx context.Context, at string) imagePath {
	list := func() (seed.Files, error) {
		files, err := tv.listImage(ctx, at)
		if ctx.Err() != nil || errors.Is(err, worker.ErrTemporary) {
			return nil, cmp.Or(err, context.Cause(ctx))
		}
		if err != nil {
			tv.log.Warn("the volume is kept, although the image may have files there", "path", at, "err", err)
		}
		return files, nil
	}
	return imagePath{list: sync.OnceValues(list), summaries: tv.imagePaths, key: tv.image.id + at}
}

func (p imagePath) summary() (pathSummary, error) {
	if known, found := p.summaries.byKey.Load(p.key); found {
		return known.(pathSummary), nil
	}
	files, err := p.list()
	if err != nil {
		return pathSummary{}, err
	}
	summary := pathSummary{seedID: files.Digest(), hasFiles: files.HasFiles()}
	p.summaries.byKey.Store(p.key, summary)
	return summary, nil
}

// listImage lists what the task's image has at a path. It looks into a container that is never started.
func (tv *taskVolumes) listImage(ctx context.Context, at string) (files seed.Files, err error) {
	made, err := tv.createIdle(ctx, "0:0", nil)
	if err != nil {
		return nil, wrap("create a container to look into the image", err)
	}
	archive, _, err := tv.engine.api.CopyFromContainer(ctx, made.ID, at+"/.")
	if err == nil {
		files, err = projectfiles.Read(archive)
		archive.Close()
	} else if cerrdefs.IsNotFound(err) {
		err = nil
	}
	return files, cmp.Or(wrap("read "+at, err), tv.containers.remove(ctx, made.ID))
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
