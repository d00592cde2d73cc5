package docker

import (
	"archive/tar"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path"
	"slices"
	"strings"
	"sync"
	"unicode"

	cerrdefs "github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/internal/volume/seed"
	"github.com/meshswarm/meshswarm/agent/task"
	"github.com/meshswarm/meshswarm/raft/state"
)

// With state.LabelKeepUnnamed, a slot gets a named volume in place of each unnamed one. The engine fills it from the
// image, and package seed decides which copy a task gets.
//
// Where the image has regular files, the volume is kept only with state.LabelUnnamedGeneration, and never below a
// project's mount. There it only shields the image's files, such as node_modules, and each task gets its own.

// labelKeptAt is on such a volume, and has its path in the container.
const labelKeptAt = "meshswarm.kept-at"

// maxPathText is the longest path that the leader accepts.
const maxPathText = 512

func keepsUnnamed(t *state.AssignedTask) bool {
	isGlobal := t.Task.Slot == 0
	return state.KeepsUnnamed(t.ServiceLabels) && !t.Task.Hook && (!isGlobal || keepsImageFiles(t))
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
	paths, err := tv.unnamedPaths(ctx, spec)
	if err != nil {
		return err
	}
	spec.Mounts = slices.Clone(spec.Mounts)
	for _, at := range paths {
		key := tv.unnamedKey(at)
		err := tv.e.withCopies(ctx, []seed.Key{key}, func(inv *inventory) error {
			c, err := tv.chooseKept(ctx, inv, key)
			if c == nil || err != nil {
				return err
			}
			others := slices.DeleteFunc(spec.Mounts, func(m mount.Mount) bool { return path.Clean(m.Target) == at })
			spec.Mounts = append(others, mount.Mount{Type: mount.TypeVolume, Source: c.Volume, Target: at})
			c.ForData, c.Quiet = true, c.Quiet && keepsImageFiles(tv.task)
			if keepsImageFiles(tv.task) {
				tv.expectData(inv, c)
			}
			return tv.take(c)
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
	image, err := tv.e.api.ImageInspect(ctx, tv.image.name)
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

// chooseKept returns the slot's copy for the task, or nil if the volume is not kept.
func (tv *taskVolumes) chooseKept(ctx context.Context, inv *inventory, key seed.Key) (*seed.Copy, error) {
	mountable := func() seed.Copies {
		return slices.DeleteFunc(inv.of(key), func(c *seed.Copy) bool { return c.Adopted })
	}
	if c := mountable().Only(); c != nil && (!keepsImageFiles(tv.task) || c.Changed && !c.Foreign) {
		return c, nil
	}
	at := tv.imagePath(ctx, key.Path)
	summary, err := at.summary()
	if err != nil {
		return nil, err
	}
	if err := tv.e.recognize(ctx, inv, key, summary.version, at.list); err != nil {
		return nil, err
	}
	c := mountable().Exclusive(summary.version, "")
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
	c.Version = summary.version
	return c, tv.createCopy(ctx, inv, c, files)
}

func newKept(key seed.Key, stack string) *seed.Copy {
	labels := map[string]string{labelKeptAt: key.Path, state.LabelStack: stack}
	if key.Renewal != "" {
		labels[state.LabelUnnamedGeneration] = key.Renewal
	}
	name := fmt.Sprintf("%s.%d.unnamed-%s", key.Service, key.Slot, randomSuffix())
	return &seed.Copy{Volume: name, Labels: labels, Of: key, Target: key.Path}
}

// imagePath is what an image has at a path.
type imagePath struct {
	// list reads all of it, once.
	list func() (seed.Files, error)
	// summaries has the results of summary for all images, and key identifies this one.
	summaries *sync.Map
	key       string
}

type pathSummary struct {
	version  string
	hasFiles bool
}

func (tv *taskVolumes) imagePath(ctx context.Context, at string) imagePath {
	list := func() (seed.Files, error) {
		files, err := tv.listImage(ctx, at)
		if ctx.Err() != nil || errors.Is(err, task.ErrTemporary) {
			return nil, cmp.Or(err, context.Cause(ctx))
		}
		if err != nil {
			tv.log.Warn("the volume is kept, although the image may have files there", "path", at, "err", err)
		}
		return files, nil
	}
	return imagePath{list: sync.OnceValues(list), summaries: &tv.e.imagePaths, key: tv.image.id + at}
}

func (p imagePath) summary() (pathSummary, error) {
	if known, found := p.summaries.Load(p.key); found {
		return known.(pathSummary), nil
	}
	files, err := p.list()
	if err != nil {
		return pathSummary{}, err
	}
	summary := pathSummary{version: files.Digest(), hasFiles: files.HasFiles()}
	p.summaries.Store(p.key, summary)
	return summary, nil
}

// listImage lists what the task's image has at a path. It looks into a container that is never started.
func (tv *taskVolumes) listImage(ctx context.Context, at string) (files seed.Files, err error) {
	made, err := tv.createIdle(ctx, "0:0", nil)
	if err != nil {
		return nil, wrap("create a container to look into the image", err)
	}
	archive, _, err := tv.e.api.CopyFromContainer(ctx, made.ID, at+"/.")
	if err == nil {
		files, err = seed.Read(archive, nil)
		archive.Close()
	} else if cerrdefs.IsNotFound(err) {
		err = nil
	}
	return files, cmp.Or(wrap("read "+at, err), tv.e.removeContainer(ctx, made.ID))
}

// hasFiles reports whether a container has a directory at a path that is not empty.
func (e *Executor) hasFiles(ctx context.Context, id, at string) (bool, error) {
	archive, _, err := e.api.CopyFromContainer(ctx, id, at+"/.")
	if cerrdefs.IsNotFound(err) {
		return false, nil
	} else if err != nil {
		return false, wrap("read "+at, err)
	}
	defer archive.Close()
	for entries := tar.NewReader(archive); ; {
		if h, err := entries.Next(); err == io.EOF {
			return false, nil
		} else if err != nil || path.Clean("/"+h.Name) != "/" {
			return err == nil, err
		}
	}
}

// awaitKept returns a temporary error while another container runs with one of a container's kept volumes. One that
// the service mounts by its name is shared like any other.
func (c *controller) awaitKept(ctx context.Context, mounts []container.MountPoint) error {
	var shared []string
	if c.task.ServiceLabels[state.LabelVolumePlacement] == state.VolumesShared {
		shared = state.LocalVolumes(c.task.Spec.ContainerSpec)
	}
	for _, m := range mounts {
		if !state.IsKept(m.Name) || slices.Contains(shared, m.Name) {
			continue
		}
		user, err := c.e.runningUser(ctx, m.Name)
		if err != nil {
			return task.Temporary(err)
		}
		if user != "" {
			return awaitOldTasks("waits to be the only writer of %s: volume %s is in use by %s",
				m.Destination, m.Name, user)
		}
	}
	return nil
}

// UnnamedVolumes is task.Leaderless.UnnamedVolumes.
func (e *Executor) UnnamedVolumes(ctx context.Context, taskID string) (names []string, err error) {
	id, err := e.Container(ctx, taskID)
	if err != nil {
		return nil, err
	}
	found, err := e.inspect(ctx, id, taskID)
	if err != nil {
		return nil, err
	}
	if found == nil {
		return nil, errGone
	}
	for _, m := range found.Mounts {
		if unnamed(m) {
			names = append(names, m.Name)
		}
	}
	return names, nil
}

// DataPaths lists where tasks have data on this node apart from named volumes: directories that were created for them,
// kept volumes, and the other unnamed volumes of running tasks in stacks. It adds forks and conflicts.
func (e *Executor) DataPaths(ctx context.Context) ([]state.DataPath, error) {
	dirs, unread := e.directories.withData()
	inv, err := e.settledInventory(ctx)
	if err := cmp.Or(unread, err); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	f := e.mine()
	f.Add("label", state.LabelStack)
	running, err := e.api.ContainerList(ctx, container.ListOptions{Filters: f})
	if err != nil {
		return nil, wrap("list containers", err)
	}
	dropped := map[string]state.DataPath{}
	for _, c := range running {
		service := c.Labels["com.docker.swarm.service.name"]
		isTask := service != "" && c.Labels[state.LabelSandbox] == "" && e.owns(c.Labels, c.Labels[state.LabelTask])
		for _, m := range c.Mounts {
			if isTask && m.RW && randomName.MatchString(m.Name) && inv.copies[m.Name] == nil {
				dropped[service+m.Destination] =
					state.DataPath{Kind: state.PathDropped, Path: m.Destination, Service: service}
			}
		}
	}
	all := slices.Concat(dirs, inv.paths())
	for _, key := range slices.Sorted(maps.Keys(dropped)) {
		all = append(all, dropped[key])
	}
	all = slices.DeleteFunc(all, func(p state.DataPath) bool {
		return len(p.Path) > maxPathText || strings.ContainsFunc(p.Path, unicode.IsControl)
	})
	return all[:min(len(all), state.MaxVolumes)], nil
}

func hasEntries(dir string) (bool, error) {
	f, err := os.Open(dir)
	if err != nil {
		return false, err
	}
	defer f.Close()
	if _, err = f.Readdirnames(1); err == io.EOF {
		return false, nil
	}
	return err == nil, err
}

// unnamed reports whether a task writes to an unnamed volume there, kept or not.
func unnamed(m container.MountPoint) bool {
	return m.RW && (state.IsKept(m.Name) || randomName.MatchString(m.Name))
}
