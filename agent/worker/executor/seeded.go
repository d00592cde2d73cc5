package executor

import (
	"context"
	"fmt"
	"io"
	"maps"
	"os"
	"path"
	"slices"
	"strconv"

	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/api/types/volume"

	"github.com/meshswarm/meshswarm/agent/worker/seed"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/projectfiles"
	"github.com/meshswarm/meshswarm/state/reason"
)

// A seeded volume starts with files from a Compose project's checkout, its seed (state.IsSeeded). It may have several
// versions in the engine (package seed). A new version is filled while its task is prepared. A version that tasks have
// changed is only updated when the task starts; see task_versions.go.

// labelSeedOf is the prefix of a container's label, followed by the name of a volume. The value is the ID of the
// seed that the task expects there.
const labelSeedOf = "meshswarm.seed."

func labelSeeds(labels map[string]string, spec *swarm.ContainerSpec) {
	for _, m := range spec.Mounts {
		if files := state.SeedOf(spec, m); files != nil {
			labels[labelSeedOf+m.Source] = files.SecretID
		}
	}
}

// mountVersions replaces the names of the task's volumes by the engine's names for the versions that it gets.
func (tv *taskVolumes) mountVersions(ctx context.Context, spec *swarm.ContainerSpec) (err error) {
	spec.Mounts = slices.Clone(spec.Mounts)
	for i, m := range spec.Mounts {
		if m.Type != mount.TypeVolume || m.Source == "" {
			continue
		}
		if files := state.SeedOf(spec, m); files != nil {
			spec.Mounts[i].Source, err = tv.chooseSeeded(ctx, m, files)
		} else {
			spec.Mounts[i].Source, err = tv.versions.engineName(ctx, m.Source)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// chooseSeeded returns the name of the version for a mount, which it creates and fills if necessary.
func (tv *taskVolumes) chooseSeeded(
	ctx context.Context, m mount.Mount, files *swarm.SecretReference,
) (name string, err error) {
	key, seedID := seed.Key{Name: m.Source}, files.SecretID
	err = tv.versions.withLocked(ctx, []seed.Key{key}, func(inv *inventory) error {
		if err := tv.engineVolumes.checkComplete(m.Source); err != nil {
			return err
		}
		if v := inv.volume(m.Source); v != nil && inv.versions[v.Name] == nil { // a user has created or imported it
			inv.add(foreignVersion(v, key))
		}
		list := func() (seed.Files, error) { return tv.listSeed(ctx, files) }
		if err := tv.versions.recognize(ctx, inv, key, seedID, list); err != nil {
			return err
		}
		c := inv.of(key).Shared(seedID, "")
		if c == nil {
			if c, err = tv.keepLeftovers(inv.of(key).Current(), list); err != nil {
				return err
			}
		}
		if c == nil {
			if c, err = tv.createSeeded(ctx, inv, m); err != nil {
				return err
			}
		}
		name = c.Volume
		if !c.Changed && c.SeedID != seedID {
			if err := tv.update(ctx, inv, c, m, files); err != nil {
				return err
			}
		}
		declared, err := tv.declaredVolumes(ctx)
		if err != nil {
			return err
		}
		if _, isData := declared[path.Clean(m.Target)]; isData && !m.ReadOnly {
			tv.expectData(inv, c)
		}
		return tv.versions.take(c, tv.task.Task.ID)
	})
	return name, err
}

// keepLeftovers returns an unchanged version, which may be nil, if it has untracked files that a new seed could not
// carry. Only the version has those, so from now on it counts as changed.
func (tv *taskVolumes) keepLeftovers(c *seed.Version, list func() (seed.Files, error)) (*seed.Version, error) {
	if c == nil {
		return nil, nil
	}
	record, err := tv.versions.records.Record(c)
	if err != nil {
		return nil, err
	}
	isUntracked := func(name string) bool { return !record.Files[name].IsTracked() }
	if !slices.ContainsFunc(record.Files.Names(), isUntracked) {
		return nil, nil
	}
	files, err := list()
	if err != nil || !projectfiles.NewMerge(record.Contents(nil), files).KeepsFiles() {
		return nil, err
	}
	c.Changed = true
	return c, nil
}

func (tv *taskVolumes) createSeeded(ctx context.Context, inv *inventory, m mount.Mount) (*seed.Version, error) {
	c := &seed.Version{Volume: m.Source, Of: seed.Key{Name: m.Source}, Labels: maps.Clone(m.VolumeOptions.Labels)}
	if inv.volume(c.Volume) != nil {
		c.Volume += ".copy-" + randomSuffix()
	}
	return c, tv.createVersion(ctx, inv, c, nil)
}

// createVersion creates an empty volume for the task.
func (tv *taskVolumes) createVersion(ctx context.Context, inv *inventory, c *seed.Version, files seed.Files) error {
	t := &tv.task.Task
	c.Labels[state.LabelService], c.Labels[state.LabelSlot] = t.ServiceName, strconv.Itoa(t.Slot)
	c.Service, c.Slot = t.ServiceName, t.Slot
	return tv.versions.create(ctx, inv, c, t.ID, files)
}

func (tv *taskVolumes) listSeed(ctx context.Context, files *swarm.SecretReference) (seed.Files, error) {
	archive, err := tv.openSeed(ctx, files)
	if err != nil {
		return nil, err
	}
	defer archive.Close()
	list, err := projectfiles.Read(archive)
	for name, entry := range list {
		entry.Modified = 0 // unknown until the file is written
		list[name] = entry
	}
	return list, err
}

// claimOf returns the task's claim to own the files of a mount. If several services share the volume, the strongest
// claim wins (seed.Claim.Overrides).
func (tv *taskVolumes) claimOf(ctx context.Context, m mount.Mount) (seed.Claim, error) {
	who, err := tv.serviceUser(ctx)
	if err != nil {
		return seed.Claim{}, err
	}
	owner := seed.Owner{UID: who.Uid, GID: who.Gid}
	return seed.Claim{Owner: owner, Service: tv.task.Task.ServiceName, Writes: !m.ReadOnly}, nil
}

// update merges the task's seed into a version. The files go to the service's user, unless another service has a
// stronger claim on them.
func (tv *taskVolumes) update(
	ctx context.Context, inv *inventory, c *seed.Version, m mount.Mount, files *swarm.SecretReference,
) error {
	claim, err := tv.claimOf(ctx, m)
	if err != nil {
		return err
	}
	u := seed.Update{Owner: claim.Owner, Unused: !c.Used, Changed: c.Changed, MountPoints: c.MountPoints}
	if claim.Overrides(c.Claim) {
		u.Former = new(c.Claim.Owner)
	} else if c.Claim.Service != "" {
		claim, u.Owner = c.Claim, c.Claim.Owner
	}
	if u.Seed, err = tv.listSeed(ctx, files); err != nil {
		return err
	}
	if u.Record, err = tv.versions.records.Record(c); err != nil {
		return err
	}
	wasForeign := c.Foreign
	if c.SeedID != files.SecretID {
		if err := tv.versions.records.Begin(c, u); err != nil {
			return err
		}
	}
	archive, err := tv.openSeed(ctx, files)
	if err != nil {
		return err
	}
	defer archive.Close()
	result, err := tv.runUpdate(ctx, inv.volume(c.Volume), u, archive)
	if err != nil {
		return fmt.Errorf("copy the files of %s into its volume: %w", state.ProjectPath(m), err)
	}
	if len(result.Conflicts) > 0 {
		tv.log.Warn("files were not updated, because tasks have changed them",
			"volume", m.Source, "files", len(result.Conflicts), "first", result.Conflicts[0])
	}
	c.Claim, c.Service = claim, tv.task.Task.ServiceName
	c.Target, c.Subpath = path.Clean(m.Target), m.VolumeOptions.Subpath
	if wasForeign && tv.versions.hasExactly(ctx, inv, c, u.Seed) { // it only had another seed
		c.Changed = false
	}
	return tv.versions.records.End(c, files.SecretID, result)
}

// runUpdate applies an update in a helper container, which may write the files of any user.
func (tv *taskVolumes) runUpdate(
	ctx context.Context, v *volume.Volume, u seed.Update, archive io.Reader,
) (result seed.Result, err error) {
	taskID := tv.task.Task.ID
	info, err := tv.engine.info(ctx)
	if err != nil {
		return result, err
	}
	if err := os.MkdirAll(tv.dirs.of(taskID), 0o700); err != nil {
		return result, err
	}
	helper := seed.Helper{Volume: volumeMount}
	if info.Builtin() { // its helpers see the machine's file system
		helper.Volume = v.Mountpoint
	}
	if helper.Shared, err = os.MkdirTemp(tv.dirs.of(taskID), "seed"); err != nil {
		return result, err
	}
	defer os.RemoveAll(helper.Shared)
	labels := tv.owner.taskLabels(taskID)
	// An engine completes a request even if it is cancelled, which would leave the container behind.
	lasting, id := context.WithoutCancel(ctx), ""
	helper.Start = func() (err error) {
		id, err = tv.helpers.start(lasting, seed.Command, helper.Shared, []mount.Mount{ownMount(v.Name)}, labels)
		return err
	}
	result, err = helper.Apply(ctx, u, archive)
	if id != "" {
		tv.containers.discard(ctx, id)
	}
	return result, err
}

// bindSubpaths mounts single files from their volumes' directories, for an engine without subpaths. The container also
// gets each volume, read-only, so that the engine knows it to be in use.
func (tv *taskVolumes) bindSubpaths(ctx context.Context, spec *swarm.ContainerSpec) error {
	if tv.engine.hasSubpaths() {
		return nil
	}
	for i, m := range slices.Clone(spec.Mounts) {
		if !state.CanBindSubpath(m) {
			continue
		}
		v, err := tv.engine.api.VolumeInspect(ctx, m.Source)
		if err != nil {
			return wrap("inspect volume "+m.Source, err)
		}
		whole := ownMount(m.Source)
		whole.Target, whole.ReadOnly = seed.MarkerPath(m), true
		source := path.Join(v.Mountpoint, m.VolumeOptions.Subpath)
		spec.Mounts[i] = mount.Mount{Type: mount.TypeBind, Source: source, Target: m.Target, ReadOnly: m.ReadOnly}
		spec.Mounts = append(spec.Mounts, whole)
	}
	return nil
}

// checkBindable refuses to bind a file that is a link, because the engine would follow that on the node.
func (tv *taskVolumes) checkBindable(ctx context.Context, c *seed.Version, m mount.Mount) error {
	if tv.engine.hasSubpaths() || !state.CanBindSubpath(m) {
		return nil
	}
	return tv.helpers.withVolume(ctx, c.Volume, func(id string) error {
		name := m.VolumeOptions.Subpath
		info, err := tv.engine.api.ContainerStatPath(ctx, id, path.Join(volumeMount, name))
		if err == nil && !info.Mode.IsRegular() {
			return fmt.Errorf("%s in volume %s is not a regular file", name, m.Source)
		}
		return wrapMessage(reason.Sprintf("look for %s in volume %s", reason.Private(name), m.Source), err)
	})
}
