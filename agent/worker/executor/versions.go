package executor

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"path"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/volume"
	"github.com/docker/docker/client"

	"github.com/meshswarm/meshswarm/agent/worker"
	"github.com/meshswarm/meshswarm/agent/worker/seed"
	"github.com/meshswarm/meshswarm/internal/lazyregexp"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

// A volume that starts with files (its seed, from an image or a project) may have several versions in the engine, one
// for each seed; package seed explains why. This file finds and creates them. To settle a volume is to find
// out which of its versions tasks have changed, and to clean up the others (versions_settle.go).

const (
	// seedsDir, in the data directory, holds the records of the versions. It outlives the node's membership, as the
	// volumes do.
	seedsDir = "seeds"
	// labelVersion has a random text, which ties a volume to its record.
	labelVersion = "meshswarm.copy"
	// labelKeptAt is on an unnamed volume that a slot keeps, and has its path in the container.
	labelKeptAt = "meshswarm.kept-at"
	// labelSeedVersion is on a volume that was moved or restored. Its value is the ID of its seed at that time.
	labelSeedVersion = "meshswarm.seed-version"
)

// versionSuffix ends the name of a version if the volume's own name was taken.
var versionSuffix = lazyregexp.New(`\.(copy|fork)-[0-9a-z]{8}$`)

// volumeVersions keeps the records of the volumes that started with files. Work on the versions of a volume needs its
// lock in guard, which withLocked takes.
type volumeVersions struct {
	api           *client.Client
	owner         identity
	log           *slog.Logger
	containers    *containers
	helpers       *helperContainers
	engineVolumes *engineVolumes

	records seed.Store
	guard   *versionGuard
}

// inventory lists the engine's volumes, and matches them with the node's records of versions.
func (vv *volumeVersions) inventory(ctx context.Context) (*inventory, error) {
	return vv.inventoryWith(ctx, vv.engineVolumes.mounters)
}

func (vv *volumeVersions) inventoryWith(ctx context.Context, mounters listContainers) (*inventory, error) {
	recorded, err := vv.records.Volumes()
	if err != nil {
		return nil, err
	}
	inv := &inventory{versions: map[string]*seed.Version{}}
	if inv.volumes, inv.users, err = vv.engineVolumes.list(ctx, mounters); err != nil {
		return nil, err
	}
	for _, v := range inv.volumes {
		var c *seed.Version
		if recorded[v.Name] {
			if c, err = vv.records.Version(v.Name, v.Labels); err != nil {
				return nil, err
			}
		}
		if key, isVersion := keyOf(v); c == nil && isVersion && !vv.engineVolumes.isForeign(v) {
			c = foreignVersion(v, key)
		}
		if c != nil {
			inv.add(c)
		}
	}
	return inv, nil
}

// mayBeVersion reports whether a name may belong to a recorded version, without asking the engine. The name may be the
// engine's or the swarm's.
func (vv *volumeVersions) mayBeVersion(name string) (bool, error) {
	recorded, err := vv.records.Volumes()
	base := versionSuffix.ReplaceAllString(name, "")
	for volume := range recorded {
		if versionSuffix.ReplaceAllString(volume, "") == base {
			return true, nil
		}
	}
	return false, err
}

// withLocked calls do with the volumes locked, and with an inventory in which their versions are settled.
func (vv *volumeVersions) withLocked(ctx context.Context, keys []seed.Key, do func(*inventory) error) error {
	if err := vv.guard.lock(ctx, keys...); err != nil {
		return err
	}
	defer vv.engineVolumes.changed()
	defer vv.guard.unlock(keys...)
	inv, err := vv.inventory(ctx)
	if err != nil {
		return err
	}
	for _, key := range keys {
		if err := vv.settle(ctx, inv, key); err != nil {
			return err
		}
	}
	return do(inv)
}

// settleTimeout limits the work of settledInventory, because the node's report to the leader waits for it.
const settleTimeout = time.Minute

// settledInventory returns an inventory after settling the volumes that need it. It is the periodic check of all
// versions, and does not wait for volumes that a task has locked. Its users are only for reports.
func (vv *volumeVersions) settledInventory(ctx context.Context) (*inventory, error) {
	inv, err := vv.inventoryWith(ctx, vv.engineVolumes.recentMounters)
	if err != nil {
		return nil, err
	}
	var locked []seed.Key
	for _, c := range inv.sorted() {
		if vv.needsSettling(inv, c) && vv.guard.tryLock(c.Of) == nil {
			locked = append(locked, c.Of)
		}
	}
	if len(locked) == 0 {
		return inv, nil
	}
	if inv, err = vv.inventory(ctx); err != nil {
		vv.guard.unlock(locked...)
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, settleTimeout)
	defer cancel()
	for _, key := range locked {
		if err := vv.settle(ctx, inv, key); err != nil && !errors.Is(ctx.Err(), context.Canceled) {
			vv.log.Warn("examine a volume that started with files", "volume", describeKey(key), "err", err)
		}
		vv.guard.unlock(key)
	}
	return inv, nil
}

// create creates the empty volume for a version, and reserves it for claimant until that is released. The record is
// written first, so that the volume is never seen without one.
func (vv *volumeVersions) create(
	ctx context.Context, inv *inventory, c *seed.Version, claimant string, files seed.Files,
) error {
	vv.guard.claim(c.Volume, claimant)
	c.Labels[labelVersion] = randomSuffix()
	vv.owner.labelVolume(c.Labels)
	if sibling := inv.of(c.Of).Current(); sibling != nil && inv.volume(sibling.Volume) != nil {
		c.Labels[state.LabelVolumeID] = inv.volume(sibling.Volume).Labels[state.LabelVolumeID] // they are one volume
	}
	if err := vv.records.SaveRecord(c, seed.Record{Files: files}); err != nil {
		return err
	}
	if err := vv.records.SaveVersion(c); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	v, err := vv.api.VolumeCreate(ctx, volume.CreateOptions{Name: c.Volume, Labels: c.Labels})
	if err != nil {
		return wrap("create volume "+c.Volume, err)
	}
	if v.Labels[labelVersion] != c.Labels[labelVersion] {
		return worker.Temporary(reason.Errorf("something else has just created volume %s", c.Volume))
	}
	inv.volumes = append(inv.volumes, &v)
	inv.add(c)
	return nil
}

// take reserves a version for a task, whose container may not exist yet, and stores the version's record.
func (vv *volumeVersions) take(c *seed.Version, taskID string) error {
	vv.guard.claim(c.Volume, taskID)
	return vv.records.SaveVersion(c)
}

// release ends a task's claims on versions.
func (vv *volumeVersions) release(taskID string) { vv.guard.release(taskID) }

// recognize examines the versions of a volume that arrived from another node without a record. If a version has this
// seed, its record is rebuilt from list. With another seed, the version counts as changed, and the next update
// creates the record.
func (vv *volumeVersions) recognize(
	ctx context.Context, inv *inventory, key seed.Key, seedID string, list func() (seed.Files, error),
) error {
	for _, c := range inv.of(key) {
		if !c.Foreign {
			continue
		}
		if c.Labels[labelSeedVersion] == seedID {
			files, err := list()
			if err != nil {
				return err
			}
			if err := vv.records.SaveRecord(c, seed.Record{Files: files}); err != nil {
				return err
			}
			c.Foreign = false
			c.SeedID = seedID
			c.Changed, c.Examined, c.Unknown = false, false, true
		}
		if c.NeedsLook() {
			if err := vv.examine(ctx, inv, c); err != nil {
				return err
			}
		}
	}
	return nil
}

// hasExactly reports whether a version is known to have some files, and no others.
func (vv *volumeVersions) hasExactly(ctx context.Context, inv *inventory, c *seed.Version, files seed.Files) bool {
	comparison := seed.Comparison{Seeded: files, MountPoints: c.MountPoints, Thorough: true, Limit: 1}
	changes, err := vv.changesIn(ctx, inv, c, comparison)
	return err == nil && len(changes) == 0
}

// hasData implements Executor.HasVolumes.
func (vv *volumeVersions) hasData(ctx context.Context, taskID string) (bool, error) {
	found, err := vv.containers.ofTask(ctx, taskID)
	if err != nil {
		return false, err
	}
	var harmless []string
	byPath := func(a, b container.MountPoint) int { return strings.Compare(a.Destination, b.Destination) }
	for _, m := range slices.SortedFunc(slices.Values(found.Mounts), byPath) {
		if m.Type != mount.TypeVolume || !seed.Writes(m) {
			continue
		}
		c, err := vv.recorded(m)
		switch {
		case err != nil:
			return false, err
		case c != nil && c.AllowsStartFirst():
			harmless = append(harmless, m.Destination)
		case c != nil, !randomName.MatchString(m.Name), !isBelowAny(m.Destination, harmless):
			return true, nil
		}
	}
	return false, nil
}

func isBelowAny(at string, dirs []string) bool {
	return slices.ContainsFunc(dirs, func(dir string) bool { return strings.HasPrefix(at, path.Clean(dir)+"/") })
}

// keyOf derives from its labels which volume an engine volume without a record is a version of.
func keyOf(v *volume.Volume) (key seed.Key, isVersion bool) {
	if at := v.Labels[labelKeptAt]; at != "" && state.IsKept(v.Name) {
		slot, _ := strconv.Atoi(v.Labels[state.LabelSlot])
		renewal := state.Renewal(v.Labels)
		return seed.Key{Service: v.Labels[state.LabelService], Slot: slot, Path: at, Renewal: renewal}, true
	}
	return seed.Key{Name: versionSuffix.ReplaceAllString(v.Name, "")}, v.Labels[state.LabelSeeded] != ""
}

// foreignVersion describes a volume of which the node has no record.
func foreignVersion(v *volume.Volume, key seed.Key) *seed.Version {
	c := &seed.Version{
		Volume: v.Name, Labels: v.Labels, Of: key, Foreign: true, Unknown: true, Used: true,
		Service: v.Labels[state.LabelService], Slot: key.Slot, Target: key.Path,
	}
	// An unnamed volume that has just arrived replaces what the slot has left here earlier.
	if created := createdAt(v); key.Name == "" && !created.IsZero() {
		c.Started = created.UnixNano()
	}
	return c
}

// createdAt returns when a volume was created, or the zero time if the engine does not say.
func createdAt(v *volume.Volume) time.Time {
	created, _ := time.Parse(time.RFC3339, v.CreatedAt)
	return created.UTC()
}

func describeKey(key seed.Key) string {
	return cmp.Or(key.Name, fmt.Sprintf("%s of %s.%d", key.Path, key.Service, key.Slot))
}

// newKept describes a new version of an unnamed volume that a slot keeps, under a random name.
func newKept(key seed.Key, stack string) *seed.Version {
	labels := map[string]string{labelKeptAt: key.Path, state.LabelStack: stack}
	if key.Renewal != "" {
		labels[state.LabelUnnamedGeneration] = key.Renewal
	}
	name := fmt.Sprintf("%s.%d.unnamed-%s", key.Service, key.Slot, randomSuffix())
	return &seed.Version{Volume: name, Labels: labels, Of: key, Target: key.Path}
}
