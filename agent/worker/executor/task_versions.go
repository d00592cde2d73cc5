package executor

import (
	"context"
	"errors"
	"maps"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/worker"
	"github.com/meshswarm/meshswarm/agent/worker/seed"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

// A volume that starts with files may have several versions in the engine (package seed). This file checks and updates
// a task's versions just before its container starts, and looks for changes in them after it has stopped.

// errOtherVersion means that a container mounts a version that is no longer the right one, and has to be created again.
// Usually the old task has written to another version while it stopped.
var errOtherVersion = worker.Temporary(reason.Errorf("a task has changed another copy of its volume"))

// killedCode is the exit code of a container that has not stopped in time.
const killedCode = 137

// starter prepares the versions of one container for its start: check, then refresh, then noteStart.
type starter struct {
	taskVolumes
	spec  *swarm.ContainerSpec
	found *container.InspectResponse
}

// startAlone starts a container, unless another one runs with one of its kept volumes. A hook does not wait for that.
func (c *controller) startAlone(ctx context.Context, found *container.InspectResponse) error {
	if c.task.Task.SharesKept {
		if err := c.checkAdoptionLasts(found); err != nil {
			return err
		}
	} else if err := c.awaitKept(ctx, found.Mounts); err != nil {
		return err
	}

	if err := c.prepareMountPoints(ctx, found); err != nil {
		return err
	}
	return c.containers.start(ctx, found.ID)
}

// startWithVersions calls start as soon as a container's versions are ready for it.
func (c *controller) startWithVersions(
	ctx context.Context, found *container.InspectResponse, start func() error,
) error {
	keys, err := c.versions.keysOf(found.Mounts)
	if err != nil {
		return err
	}
	if len(keys) == 0 || found.State.Status != container.StateCreated {
		return start()
	}
	s := starter{taskVolumes: c.volumesOf(found), found: found}
	if s.spec, err = c.expand(ctx); err != nil {
		return err
	}
	return c.versions.withLocked(ctx, keys, func(inv *inventory) error {
		if c.task.Task.Files {
			inv.disregard(found.ID)
		}
		for _, step := range []func(context.Context, *inventory, *seed.Version) error{s.check, s.refresh, s.noteStart} {
			for _, mounted := range inv.mountedBy(found) {
				if err := step(ctx, inv, mounted); err != nil {
					return err
				}
			}
		}
		return start()
	})
}

// volumesOf returns the volumes of a task whose container an earlier process may have created.
func (c *controller) volumesOf(found *container.InspectResponse) taskVolumes {
	return c.volumes.withImage(engineImage{name: found.Image, id: found.Image})
}

// namedMounts returns the mounts of the spec that name a version.
func (s starter) namedMounts(c *seed.Version) []mount.Mount {
	return slices.DeleteFunc(slices.Clone(s.spec.Mounts), func(m mount.Mount) bool {
		return m.Type != mount.TypeVolume || m.Source == "" ||
			!slices.Contains([]string{c.Of.Name, c.Volume, c.Fork}, m.Source)
	})
}

// seedOf returns the task's seed for a version, or nil, and the mount that it belongs to. A writable mount is
// preferred.
func (s starter) seedOf(c *seed.Version) (files *swarm.SecretReference, with mount.Mount) {
	for _, m := range s.namedMounts(c) {
		if r := state.SeedOf(s.spec, m); r != nil && (files == nil || !m.ReadOnly) {
			files, with = r, m
		}
	}
	return files, with
}

// check returns nil if the container's version is still the right one, and the old tasks are out of the way.
func (s starter) check(ctx context.Context, inv *inventory, c *seed.Version) error {
	named := s.namedMounts(c)
	files, _ := s.seedOf(c)
	var right *seed.Version
	switch {
	case files != nil:
		right = inv.of(c.Of).Shared(files.SecretID, c.Volume)
	case len(named) > 0:
		right = inv.named(named[0].Source)
	case keepsImageFiles(s.task):
		right = s.keptVersion(inv.of(c.Of), c.SeedID, c.Volume)
	default:
		right = inv.of(c.Of).Only()
	}
	if right != nil && !s.mayMount(right) {
		return awaitOldTasks("waits for the old task's files in %s", c.Of.Path)
	}
	if right != c && (right != nil || c.Fork != "") {
		return errOtherVersion
	}
	if files == nil || s.task.Task.Files {
		return nil
	}
	return s.checkMerge(inv, c, files)
}

// checkMerge returns a temporary error while old tasks keep the task from merging its seed into a version.
func (s starter) checkMerge(inv *inventory, c *seed.Version, files *swarm.SecretReference) error {
	if !c.NeedsUpdate(s.task.Task.ServiceName, s.release(files)) {
		return nil
	}
	for _, u := range inv.users[c.Volume] {
		seedID, hasSeed := u.labels[labelSeedOf+c.Of.Name]
		expectsFiles := hasSeed || u.service == s.task.Task.ServiceName
		if u.works && expectsFiles && seedID != files.SecretID {
			return awaitOldTasks("waits to update the files in volume %s until %s has stopped", c.Of.Name, u.container)
		}
	}
	return nil
}

func (s starter) release(files *swarm.SecretReference) seed.Release {
	return seed.Release{SeedID: files.SecretID, Restarts: s.task.Spec.ForceUpdate}
}

// awaitOldTasks returns a temporary error that asks the leader to stop the older tasks that are in the way.
func awaitOldTasks(format string, args ...any) error {
	return worker.Temporary(oldTasksError{reason.Errorf(format, args...)})
}

type oldTasksError struct{ error }

func (e oldTasksError) Unwrap() error { return e.error }

func (oldTasksError) Is(target error) bool { return target == worker.ErrOldTasksRun }

// refresh merges the task's seed into a version if the version has another seed, or its files need another owner.
func (s starter) refresh(ctx context.Context, inv *inventory, c *seed.Version) error {
	files, m := s.seedOf(c)
	if files == nil {
		return nil
	}
	if s.task.Task.Files && s.checkMerge(inv, c, files) != nil { // no task is stopped for `meshswarm cp`
		return nil
	}
	needed := c.NeedsUpdate(s.task.Task.ServiceName, s.release(files))
	if !needed && c.SeedID == files.SecretID {
		claim, err := s.claimOf(ctx, m)
		if err != nil {
			return err
		}
		needed = claim.Overrides(c.Claim)
	}
	if needed {
		if err := s.update(ctx, inv, c, m, files); err != nil {
			return err
		}
	}
	if !m.ReadOnly && !s.task.Task.Hook { // conflicts are reported for a service that runs, and not for a migration
		c.Service = s.task.Task.ServiceName
		c.Target = path.Clean(m.Target)
		c.Subpath = m.VolumeOptions.Subpath
	}
	if c.Releases == nil {
		c.Releases = map[string]seed.Release{}
	}
	c.Releases[s.task.Task.ServiceName] = s.release(files)
	return s.checkBindable(ctx, c, m)
}

// noteStart records that the task may write to a version from now on.
func (s starter) noteStart(_ context.Context, inv *inventory, c *seed.Version) error {
	c.Used, c.Examined = true, false
	c.Named = c.Named || (c.Of.Name == "" && len(s.namedMounts(c)) > 0)
	c.Started = inv.of(c.Of).NextStart(time.Now().UnixNano())
	c.AddMountPoints(mountPointsIn(s.found, c.Volume))
	return s.versions.records.SaveVersion(c)
}

// mountPointsIn returns the paths in a volume that the engine creates for a container.
func mountPointsIn(found *container.InspectResponse, volume string) (points []string) {
	targets := slices.Collect(maps.Keys(found.HostConfig.Tmpfs))
	targets = append(targets, found.Config.WorkingDir)
	for _, m := range found.Mounts {
		targets = append(targets, m.Destination)
	}
	subpaths := map[string]string{}
	for _, m := range found.HostConfig.Mounts {
		targets = append(targets, m.Target)
		if m.VolumeOptions != nil {
			subpaths[path.Clean(m.Target)] = m.VolumeOptions.Subpath
		}
	}
	for _, m := range found.Mounts {
		for _, target := range targets {
			if name, isBelow := strings.CutPrefix(path.Clean(target), m.Destination+"/"); isBelow && m.Name == volume {
				points = append(points, path.Join(subpaths[m.Destination], name))
			}
		}
	}
	return points
}

// recreate replaces a container that was never started by one with the right versions.
func (c *controller) recreate(ctx context.Context) error {
	c.outdated = true
	found, err := c.inspect(ctx)
	if err != nil {
		return err
	}
	if found != nil {
		if err := c.containers.remove(ctx, found.ID); err != nil {
			return err
		}
	}
	if err := c.Prepare(ctx); err != nil {
		return err
	}
	c.outdated = false
	return nil
}

// examineVersions finds out whether an ended task has changed its versions, before the leader hears of its end. If the
// task stopped in order and left a version unchanged, that shows that the service does not save data while it stops
// (noteQuiet).
func (c *controller) examineVersions(ctx context.Context) {
	if !state.KeepsUnnamed(c.task.ServiceLabels) && len(c.task.Spec.ContainerSpec.Mounts) == 0 {
		return
	}
	found, err := c.inspect(ctx)
	if found != nil {
		err = c.versions.settleMounts(ctx, found.Mounts, func(inv *inventory) error {
			// Many web servers ignore the stop signal. They must not pay for that with an outage in every update.
			mayHaveBeenCutShort := found.State.ExitCode == killedCode && !servesClients(&c.task)
			if !c.stopped || mayHaveBeenCutShort || c.task.Task.SharesKept { // a hook says nothing about the service
				return nil
			}
			return c.noteQuiet(inv, found)
		})
	}
	if err != nil && ctx.Err() == nil { // the next task and the routine look try again
		c.log.Warn("examine the volumes of a task that has ended", "err", err)
	}
}

// noteQuiet records that the service does not write to its data volumes while it stops, for each volume that the
// container has left unchanged. Its next tasks may then start before their predecessors stop.
func (c *controller) noteQuiet(inv *inventory, found *container.InspectResponse) (err error) {
	for _, left := range inv.mountedBy(found) {
		mayOverlap := left.Of.Name != "" || keepsImageFiles(&c.task)
		if !left.Examined || !left.ForData || !mayOverlap {
			continue
		}
		for _, other := range inv.of(left.Of) {
			other.Quiet = true
			err = errors.Join(err, c.versions.records.SaveVersion(other))
		}
	}
	return err
}

// servesClients reports whether a task has a site or a published port.
func servesClients(t *state.AssignedTask) bool {
	return t.ServiceLabels[state.LabelWeb] != "" || len(state.PublishedTCP(t.EndpointSpec)) > 0
}

// expectData marks a version as mounted at a path that is meant for data. The first task with it stops before its
// successor starts, which shows whether the service saves data while it stops.
func (tv *taskVolumes) expectData(inv *inventory, c *seed.Version) {
	c.ForData = true
	c.Quiet = slices.ContainsFunc(inv.of(c.Of), func(other *seed.Version) bool { return other.Quiet })
}
