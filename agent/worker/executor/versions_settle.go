package executor

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"io"
	"slices"
	"strings"
	"time"

	cerrdefs "github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/mount"

	"github.com/meshswarm/meshswarm/agent/worker"
	"github.com/meshswarm/meshswarm/agent/worker/seed"
	"github.com/meshswarm/meshswarm/state"
)

// needsSettling reports whether the periodic check has anything to do for a version: compare it with its seed, remove
// it, set it aside as a fork, or end its adoption.
func (vv *volumeVersions) needsSettling(inv *inventory, c *seed.Version) bool {
	if c.Fork != "" {
		return false
	}
	if c.NeedsLook() {
		return !c.Running || vv.guard.isLookDue(c.Volume)
	}
	all := inv.of(c.Of)
	isObsolete := slices.Contains(all.Obsolete(), c) && vv.isAbandoned(inv, c)
	adoptionEnds := c.Adopted && !c.Running
	return isObsolete || slices.Contains(all.Forks(), c) || adoptionEnds
}

// isFree reports whether no container mounts a version, and no task has claimed it.
func (vv *volumeVersions) isFree(inv *inventory, c *seed.Version) bool {
	return len(inv.users[c.Volume]) == 0 && !vv.guard.isClaimed(c.Volume)
}

// isAbandoned reports whether nobody waits for an obsolete version. The claims of another node on the same engine are
// unknown, and it may be about to fill a version that it has created.
func (vv *volumeVersions) isAbandoned(inv *inventory, c *seed.Version) bool {
	creator := c.Labels[state.LabelNode]
	isOfAnotherNode := c.Foreign && creator != "" && creator != vv.owner.nodeID
	return !isOfAnotherNode && vv.isFree(inv, c)
}

// settle finds out which versions of a locked volume tasks have changed. It then sets forks aside, and removes the
// versions that nobody needs.
func (vv *volumeVersions) settle(ctx context.Context, inv *inventory, key seed.Key) error {
	for _, c := range inv.of(key) {
		if c.NeedsLook() {
			if err := vv.examine(ctx, inv, c); err != nil {
				return err
			}
		}
		if c.Adopted && !c.Running {
			if err := vv.endAdoption(ctx, inv, c); err != nil {
				return err
			}
		}
	}
	for _, c := range inv.of(key).Forks() {
		c.Fork = c.Volume
		if key.Name != "" {
			c.Fork = key.Name + ".fork-" + randomSuffix()
		}
		vv.log.Warn("a task wrote to a volume after its successor had started with another version: the files are kept",
			"service", c.Service, "volume", c.Fork)
		if err := vv.records.SaveVersion(c); err != nil {
			return err
		}
	}
	for _, c := range inv.of(key).Obsolete() {
		if !vv.isAbandoned(inv, c) {
			continue
		}
		if err := vv.dispose(ctx, inv, c); err != nil {
			vv.log.Warn("remove an unchanged version of a volume", "volume", c.Volume, "err", err)
		}
	}
	return nil
}

func randomSuffix() string { return strings.ToLower(rand.Text()[:8]) }

// dispose removes a version that no container uses, unless a final comparison shows that a task has changed it.
func (vv *volumeVersions) dispose(ctx context.Context, inv *inventory, c *seed.Version) error {
	if c.Used {
		if err := vv.examine(ctx, inv, c); err != nil || c.Changed {
			return err
		}
	}
	return vv.remove(ctx, inv, c)
}

func (vv *volumeVersions) remove(ctx context.Context, inv *inventory, c *seed.Version) error {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	if err := vv.api.VolumeRemove(ctx, c.Volume, false); err != nil && !cerrdefs.IsNotFound(err) {
		return wrap("remove volume "+c.Volume, err)
	}
	inv.remove(c)
	return vv.records.Forget(c.Volume)
}

// examine finds out whether a task has changed a version, and stores the answer. A version that cannot be read counts
// as changed.
func (vv *volumeVersions) examine(ctx context.Context, inv *inventory, c *seed.Version) error {
	defer vv.guard.noteLook(c.Volume, time.Now())
	record, err := vv.records.Record(c)
	if err != nil {
		return err
	}
	comparison := seed.Comparison{Seeded: record.Files, MountPoints: c.MountPoints, Thorough: !c.Running, Limit: 1}
	isKept := c.Of.Name == ""
	comparison.OnlyFiles = isKept // an entry script that fails may leave empty directories, which are no data
	changes, err := vv.changesIn(ctx, inv, c, comparison)
	if ctx.Err() != nil || errors.Is(err, worker.ErrTemporary) {
		return cmp.Or(context.Cause(ctx), err)
	}
	if err != nil {
		vv.log.Warn("a volume cannot be read, so it counts as changed", "volume", c.Volume, "err", err)
	}
	hasArrived := isKept && c.Labels[labelSeedVersion] != "" // its set needs it, even if its files are gone by now
	changed := err != nil || len(changes) > 0 || hasArrived
	examined := !changed && !c.Running
	if changed == c.Changed && examined == c.Examined && !c.Unknown {
		return nil
	}
	c.Changed, c.Examined, c.Unknown = changed, examined, false
	return vv.records.SaveVersion(c)
}

// changesIn returns the paths in a version that differ from its seed. It reads the volume's directory itself if the
// node's account may, and otherwise reads an archive of it through the engine.
func (vv *volumeVersions) changesIn(
	ctx context.Context, inv *inventory, c *seed.Version, comparison seed.Comparison,
) (changes []string, err error) {
	if v := inv.volume(c.Volume); v != nil {
		if changes, err := comparison.InDirectory(v.Mountpoint); err == nil {
			return changes, nil
		}
	}
	err = vv.helpers.readVolume(ctx, c.Volume, func(archive io.Reader) (err error) {
		changes, err = comparison.InArchive(archive)
		return wrap("read volume "+c.Volume, err)
	})
	return changes, err
}

// keysOf returns the volumes of which a container mounts a recorded version.
func (vv *volumeVersions) keysOf(mounts []container.MountPoint) (keys []seed.Key, _ error) {
	for _, m := range mounts {
		c, err := vv.recorded(m)
		if err != nil {
			return nil, err
		}
		if c != nil && !slices.Contains(keys, c.Of) {
			keys = append(keys, c.Of)
		}
	}
	return keys, nil
}

// recorded returns what was last stored about the volume of a container's mount, or nil.
func (vv *volumeVersions) recorded(m container.MountPoint) (*seed.Version, error) {
	if m.Type != mount.TypeVolume || m.Name == "" {
		return nil, nil
	}
	return vv.records.Last(m.Name)
}

// settleMounts settles the versions that an ended container mounts. Unless then is nil, it is called afterwards, with
// the volumes still locked.
func (vv *volumeVersions) settleMounts(
	ctx context.Context, mounts []container.MountPoint, then func(*inventory) error,
) error {
	keys, err := vv.keysOf(mounts)
	if err != nil || len(keys) == 0 {
		return err
	}
	if then == nil {
		then = func(*inventory) error { return nil }
	}
	return vv.withLocked(ctx, keys, then)
}

// forgetRemoved removes the records of volumes that no longer exist.
func (vv *volumeVersions) forgetRemoved(ctx context.Context, inv *inventory) error {
	recorded, err := vv.records.Volumes()
	for name := range recorded {
		if inv.volume(name) != nil || vv.guard.isClaimed(name) {
			continue
		}
		// It may be newer than the inventory.
		if _, failure := vv.api.VolumeInspect(ctx, name); cerrdefs.IsNotFound(failure) && !vv.guard.isClaimed(name) {
			err = errors.Join(err, vv.records.Forget(name))
		}
	}
	return err
}

// isUnused reports whether a version is an unnamed volume that holds no data, and that nothing needs any more.
func (vv *volumeVersions) isUnused(inv *inventory, c *seed.Version) bool {
	isKept := c.Of.Name == "" && c.Fork == "" && !c.Adopted && !c.Named
	return isKept && !c.Foreign && c.IsDisposable() && vv.isFree(inv, c)
}

// dropUnused settles the versions that a removed container has mounted, and removes the unused ones. So an unnamed
// volume without data ends with its last container. Failures are only logged, because `volume prune` removes it, too.
func (vv *volumeVersions) dropUnused(ctx context.Context, mounts []container.MountPoint) {
	err := vv.settleMounts(ctx, mounts, func(inv *inventory) (err error) {
		for _, m := range mounts {
			if c := inv.versions[m.Name]; c != nil && vv.isUnused(inv, c) {
				err = errors.Join(err, vv.dispose(ctx, inv, c))
			}
		}
		return err
	})
	if err != nil && ctx.Err() == nil {
		vv.log.Warn("remove the unused volumes of a task", "err", err)
	}
}

// removeUnused removes a version if it is unused, and reports whether it has. c may be nil.
func (vv *volumeVersions) removeUnused(ctx context.Context, c *seed.Version) (removed bool, err error) {
	if c == nil || c.Of.Name != "" || c.Changed {
		return false, nil
	}
	err = vv.withLocked(ctx, []seed.Key{c.Of}, func(inv *inventory) (err error) {
		if now := inv.versions[c.Volume]; now != nil && vv.isUnused(inv, now) {
			err = vv.dispose(ctx, inv, now)
		}
		removed = inv.versions[c.Volume] == nil
		return err
	})
	return removed, err
}
