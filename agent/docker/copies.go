package docker

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/volume"
	"github.com/docker/docker/client"

	"github.com/meshswarm/meshswarm/agent/internal/volume/seed"
	"github.com/meshswarm/meshswarm/agent/task"
	"github.com/meshswarm/meshswarm/internal/reason"
	"github.com/meshswarm/meshswarm/internal/stackvolume"
	"github.com/meshswarm/meshswarm/raft/state"
)

// A volume that starts with files (its seed, from an image or a project) may have several copies in the engine, one for
// each version of the seed; package seed explains why. This file finds and creates them. To settle a volume is to find
// out which of its copies tasks have changed, and to clean up the others (copies_settle.go).

const (
	// seedsDir, in the data directory, holds the records of the copies. It outlives the node's membership, as the
	// volumes do.
	seedsDir = "seeds"
	// labelCopy has a random text, which ties a volume to its record.
	labelCopy = "meshswarm.copy"
	// labelKeptAt is on an unnamed volume that a slot keeps, and has its path in the container.
	labelKeptAt = "meshswarm.kept-at"
	// labelSeedVersion is on a volume that was moved or restored. Its value is the version of the seed at that time.
	labelSeedVersion = "meshswarm.seed-version"
)

// copySuffix ends the name of a copy if the volume's own name was taken.
var copySuffix = regexp.MustCompile(`\.(copy|fork)-[0-9a-z]{8}$`)

// volumeCopies keeps the records of the volumes that started with files. Work on the copies of a volume needs its
// lock in guard, which withLocked takes.
type volumeCopies struct {
	api           *client.Client
	owner         identity
	log           *slog.Logger
	containers    *containers
	helpers       *helperContainers
	engineVolumes *engineVolumes

	records seed.Store
	guard   *copyGuard
}

// inventory lists the engine's volumes, and matches them with the node's records of copies.
func (vc *volumeCopies) inventory(ctx context.Context) (*inventory, error) {
	recorded, err := vc.records.Volumes()
	if err != nil {
		return nil, err
	}
	inv := &inventory{copies: map[string]*seed.Copy{}}
	if inv.volumes, inv.users, err = vc.engineVolumes.list(ctx); err != nil {
		return nil, err
	}
	for _, v := range inv.volumes {
		var c *seed.Copy
		if recorded[v.Name] {
			if c, err = vc.records.Copy(v.Name, v.Labels); err != nil {
				return nil, err
			}
		}
		if key, isCopy := keyOf(v); c == nil && isCopy && !vc.engineVolumes.isForeign(v) {
			c = foreignCopy(v, key)
		}
		if c != nil {
			inv.add(c)
		}
	}
	return inv, nil
}

// mayBeCopy reports whether a name may belong to a recorded copy, without asking the engine. The name may be the
// engine's or the swarm's.
func (vc *volumeCopies) mayBeCopy(name string) (bool, error) {
	recorded, err := vc.records.Volumes()
	base := copySuffix.ReplaceAllString(name, "")
	for volume := range recorded {
		if copySuffix.ReplaceAllString(volume, "") == base {
			return true, nil
		}
	}
	return false, err
}

// withLocked calls do with the volumes locked, and with an inventory in which their copies are settled.
func (vc *volumeCopies) withLocked(ctx context.Context, keys []seed.Key, do func(*inventory) error) error {
	if err := vc.guard.lock(ctx, keys...); err != nil {
		return err
	}
	defer vc.engineVolumes.changed()
	defer vc.guard.unlock(keys...)
	inv, err := vc.inventory(ctx)
	if err != nil {
		return err
	}
	for _, key := range keys {
		if err := vc.settle(ctx, inv, key); err != nil {
			return err
		}
	}
	return do(inv)
}

// settleTimeout limits the work of settledInventory, because the node's report to the leader waits for it.
const settleTimeout = time.Minute

// settledInventory returns an inventory after settling the volumes that need it. It is the periodic check of all
// copies, and does not wait for volumes that a task has locked.
func (vc *volumeCopies) settledInventory(ctx context.Context) (*inventory, error) {
	inv, err := vc.inventory(ctx)
	if err != nil {
		return nil, err
	}
	var locked []seed.Key
	for _, c := range inv.sorted() {
		if vc.needsSettling(inv, c) && vc.guard.tryLock(c.Of) == nil {
			locked = append(locked, c.Of)
		}
	}
	if len(locked) == 0 {
		return inv, nil
	}
	if inv, err = vc.inventory(ctx); err != nil {
		vc.guard.unlock(locked...)
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, settleTimeout)
	defer cancel()
	for _, key := range locked {
		if err := vc.settle(ctx, inv, key); err != nil && !errors.Is(ctx.Err(), context.Canceled) {
			vc.log.Warn("examine a volume that started with files", "volume", describeKey(key), "err", err)
		}
		vc.guard.unlock(key)
	}
	return inv, nil
}

// create creates the empty volume for a copy, and reserves it for claimant until that is released. The record is
// written first, so that the volume is never seen without one.
func (vc *volumeCopies) create(
	ctx context.Context, inv *inventory, c *seed.Copy, claimant string, files seed.Files,
) error {
	vc.guard.claim(c.Volume, claimant)
	c.Labels[labelCopy] = randomSuffix()
	vc.owner.labelVolume(c.Labels)
	if sibling := inv.of(c.Of).Current(); sibling != nil && inv.volume(sibling.Volume) != nil {
		c.Labels[stackvolume.LabelID] = inv.volume(sibling.Volume).Labels[stackvolume.LabelID] // they are one volume
	}
	if err := vc.records.SaveRecord(c, seed.Record{Files: files}); err != nil {
		return err
	}
	if err := vc.records.SaveCopy(c); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	v, err := vc.api.VolumeCreate(ctx, volume.CreateOptions{Name: c.Volume, Labels: c.Labels})
	if err != nil {
		return wrap("create volume "+c.Volume, err)
	}
	if v.Labels[labelCopy] != c.Labels[labelCopy] {
		return task.Temporary(reason.Errorf("something else has just created volume %s", c.Volume))
	}
	inv.volumes = append(inv.volumes, &v)
	inv.add(c)
	return nil
}

// take reserves a copy for a task, whose container may not exist yet, and stores the copy's record.
func (vc *volumeCopies) take(c *seed.Copy, taskID string) error {
	vc.guard.claim(c.Volume, taskID)
	return vc.records.SaveCopy(c)
}

// release ends a task's claims on copies.
func (vc *volumeCopies) release(taskID string) { vc.guard.release(taskID) }

// recognize examines the copies of a volume that arrived from another node without a record. If a copy has this version
// of the seed, its record is rebuilt from list. With another version, the copy counts as changed, and the next update
// creates the record.
func (vc *volumeCopies) recognize(
	ctx context.Context, inv *inventory, key seed.Key, version string, list func() (seed.Files, error),
) error {
	for _, c := range inv.of(key) {
		if !c.Foreign {
			continue
		}
		if c.Labels[labelSeedVersion] == version {
			files, err := list()
			if err != nil {
				return err
			}
			if err := vc.records.SaveRecord(c, seed.Record{Files: files}); err != nil {
				return err
			}
			c.Foreign = false
			c.Version = version
			c.Changed, c.Examined, c.Unknown = false, false, true
		}
		if c.NeedsLook() {
			if err := vc.examine(ctx, inv, c); err != nil {
				return err
			}
		}
	}
	return nil
}

// hasExactly reports whether a copy is known to have some files, and no others.
func (vc *volumeCopies) hasExactly(ctx context.Context, inv *inventory, c *seed.Copy, files seed.Files) bool {
	comparison := seed.Comparison{Seeded: files, MountPoints: c.MountPoints, Thorough: true, Limit: 1}
	changes, err := vc.changesIn(ctx, inv, c, comparison)
	return err == nil && len(changes) == 0
}

// hasData implements Executor.HasVolumes.
func (vc *volumeCopies) hasData(ctx context.Context, taskID string) (bool, error) {
	found, err := vc.containers.ofTask(ctx, taskID)
	if err != nil {
		return false, err
	}
	var harmless []string
	byPath := func(a, b container.MountPoint) int { return strings.Compare(a.Destination, b.Destination) }
	for _, m := range slices.SortedFunc(slices.Values(found.Mounts), byPath) {
		if m.Type != mount.TypeVolume || !seed.Writes(m) {
			continue
		}
		c, err := vc.recorded(m)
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

// keyOf derives from its labels which volume an engine volume without a record is a copy of.
func keyOf(v *volume.Volume) (key seed.Key, isCopy bool) {
	if at := v.Labels[labelKeptAt]; at != "" && state.IsKept(v.Name) {
		slot, _ := strconv.Atoi(v.Labels[state.LabelSlot])
		renewal := state.Renewal(v.Labels)
		return seed.Key{Service: v.Labels[state.LabelService], Slot: slot, Path: at, Renewal: renewal}, true
	}
	return seed.Key{Name: copySuffix.ReplaceAllString(v.Name, "")}, v.Labels[state.LabelSeeded] != ""
}

// foreignCopy describes a volume of which the node has no record.
func foreignCopy(v *volume.Volume, key seed.Key) *seed.Copy {
	c := &seed.Copy{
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

// newKept describes a new copy of an unnamed volume that a slot keeps, under a random name.
func newKept(key seed.Key, stack string) *seed.Copy {
	labels := map[string]string{labelKeptAt: key.Path, state.LabelStack: stack}
	if key.Renewal != "" {
		labels[state.LabelUnnamedGeneration] = key.Renewal
	}
	name := fmt.Sprintf("%s.%d.unnamed-%s", key.Service, key.Slot, randomSuffix())
	return &seed.Copy{Volume: name, Labels: labels, Of: key, Target: key.Path}
}
