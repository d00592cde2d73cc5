package docker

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

	"github.com/meshswarm/meshswarm/agent/internal/volume/seed"
	"github.com/meshswarm/meshswarm/agent/task"
)

// needsSettling reports whether the periodic check has anything to do for a copy: compare it with its seed, remove it,
// set it aside as a fork, or end its adoption.
func (vc *volumeCopies) needsSettling(inv *inventory, c *seed.Copy) bool {
	if c.Fork != "" {
		return false
	}
	if c.NeedsLook() {
		return !c.Running || vc.guard.isLookDue(c.Volume)
	}
	all := inv.of(c.Of)
	isObsolete := slices.Contains(all.Obsolete(), c) && vc.isFree(inv, c)
	adoptionEnds := c.Adopted && !c.Running
	return isObsolete || slices.Contains(all.Forks(), c) || adoptionEnds
}

// isFree reports whether no container mounts a copy, and no task has claimed it.
func (vc *volumeCopies) isFree(inv *inventory, c *seed.Copy) bool {
	return len(inv.users[c.Volume]) == 0 && !vc.guard.isClaimed(c.Volume)
}

// settle finds out which copies of a locked volume tasks have changed. It then sets forks aside, and removes the copies
// that nobody needs.
func (vc *volumeCopies) settle(ctx context.Context, inv *inventory, key seed.Key) error {
	for _, c := range inv.of(key) {
		if c.NeedsLook() {
			if err := vc.examine(ctx, inv, c); err != nil {
				return err
			}
		}
		if c.Adopted && !c.Running {
			if err := vc.endAdoption(ctx, inv, c); err != nil {
				return err
			}
		}
	}
	for _, c := range inv.of(key).Forks() {
		c.Fork = c.Volume
		if key.Name != "" {
			c.Fork = key.Name + ".fork-" + randomSuffix()
		}
		vc.log.Warn("a task wrote to a volume after its successor had started with another copy: the files are kept",
			"service", c.Service, "volume", c.Fork)
		if err := vc.records.SaveCopy(c); err != nil {
			return err
		}
	}
	for _, c := range inv.of(key).Obsolete() {
		if !vc.isFree(inv, c) {
			continue
		}
		if err := vc.dispose(ctx, inv, c); err != nil {
			vc.log.Warn("remove an unchanged copy of a volume", "volume", c.Volume, "err", err)
		}
	}
	return nil
}

func randomSuffix() string { return strings.ToLower(rand.Text()[:8]) }

// dispose removes a copy that no container uses, unless a final comparison shows that a task has changed it.
func (vc *volumeCopies) dispose(ctx context.Context, inv *inventory, c *seed.Copy) error {
	if c.Used {
		if err := vc.examine(ctx, inv, c); err != nil || c.Changed {
			return err
		}
	}
	return vc.remove(ctx, inv, c)
}

func (vc *volumeCopies) remove(ctx context.Context, inv *inventory, c *seed.Copy) error {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	if err := vc.api.VolumeRemove(ctx, c.Volume, false); err != nil && !cerrdefs.IsNotFound(err) {
		return wrap("remove volume "+c.Volume, err)
	}
	inv.remove(c)
	return vc.records.Forget(c.Volume)
}

// examine finds out whether a task has changed a copy, and stores the answer. A copy that cannot be read counts as
// changed.
func (vc *volumeCopies) examine(ctx context.Context, inv *inventory, c *seed.Copy) error {
	defer vc.guard.noteLook(c.Volume, time.Now())
	record, err := vc.records.Record(c)
	if err != nil {
		return err
	}
	comparison := seed.Comparison{Seeded: record.Files, MountPoints: c.MountPoints, Thorough: !c.Running, Limit: 1}
	changes, err := vc.changesIn(ctx, inv, c, comparison)
	if ctx.Err() != nil || errors.Is(err, task.ErrTemporary) {
		return cmp.Or(context.Cause(ctx), err)
	}
	if err != nil {
		vc.log.Warn("a volume cannot be read, so it counts as changed", "volume", c.Volume, "err", err)
	}
	changed := err != nil || len(changes) > 0
	examined := !changed && !c.Running
	if changed == c.Changed && examined == c.Examined && !c.Unknown {
		return nil
	}
	c.Changed, c.Examined, c.Unknown = changed, examined, false
	return vc.records.SaveCopy(c)
}

// changesIn returns the paths in a copy that differ from its seed. It reads the volume's directory itself if the node's
// account may, and otherwise reads an archive of it through the engine.
func (vc *volumeCopies) changesIn(
	ctx context.Context, inv *inventory, c *seed.Copy, comparison seed.Comparison,
) (changes []string, err error) {
	if v := inv.volume(c.Volume); v != nil {
		if changes, err := comparison.InDirectory(v.Mountpoint); err == nil {
			return changes, nil
		}
	}
	err = vc.helpers.readVolume(ctx, c.Volume, func(archive io.Reader) (err error) {
		changes, err = comparison.InArchive(archive)
		return wrap("read volume "+c.Volume, err)
	})
	return changes, err
}

// keysOf returns the volumes of which a container mounts a recorded copy.
func (vc *volumeCopies) keysOf(mounts []container.MountPoint) (keys []seed.Key, _ error) {
	for _, m := range mounts {
		c, err := vc.recorded(m)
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
func (vc *volumeCopies) recorded(m container.MountPoint) (*seed.Copy, error) {
	if m.Type != mount.TypeVolume || m.Name == "" {
		return nil, nil
	}
	return vc.records.Last(m.Name)
}

// settleMounts settles the copies that an ended container mounts. Unless then is nil, it is called afterwards, with the
// volumes still locked.
func (vc *volumeCopies) settleMounts(
	ctx context.Context, mounts []container.MountPoint, then func(*inventory) error,
) error {
	keys, err := vc.keysOf(mounts)
	if err != nil || len(keys) == 0 {
		return err
	}
	if then == nil {
		then = func(*inventory) error { return nil }
	}
	return vc.withLocked(ctx, keys, then)
}

// forgetRemoved removes the records of volumes that no longer exist.
func (vc *volumeCopies) forgetRemoved(ctx context.Context, inv *inventory) error {
	recorded, err := vc.records.Volumes()
	for name := range recorded {
		if inv.volume(name) != nil || vc.guard.isClaimed(name) {
			continue
		}
		// It may be newer than the inventory.
		if _, failure := vc.api.VolumeInspect(ctx, name); cerrdefs.IsNotFound(failure) && !vc.guard.isClaimed(name) {
			err = errors.Join(err, vc.records.Forget(name))
		}
	}
	return err
}

// isUnused reports whether a copy is an unnamed volume that holds no data, and that nothing needs any more.
func (vc *volumeCopies) isUnused(inv *inventory, c *seed.Copy) bool {
	isKept := c.Of.Name == "" && c.Fork == "" && !c.Adopted && !c.Named
	return isKept && !c.Foreign && c.IsDisposable() && vc.isFree(inv, c)
}

// dropUnused settles the copies that a removed container has mounted, and removes the unused ones. So an unnamed volume
// without data ends with its last container. Failures are only logged, because `volume prune` removes it, too.
func (vc *volumeCopies) dropUnused(ctx context.Context, mounts []container.MountPoint) {
	err := vc.settleMounts(ctx, mounts, func(inv *inventory) (err error) {
		for _, m := range mounts {
			if c := inv.copies[m.Name]; c != nil && vc.isUnused(inv, c) {
				err = errors.Join(err, vc.dispose(ctx, inv, c))
			}
		}
		return err
	})
	if err != nil && ctx.Err() == nil {
		vc.log.Warn("remove the unused volumes of a task", "err", err)
	}
}

// removeUnused removes a copy if it is unused, and reports whether it has. c may be nil.
func (vc *volumeCopies) removeUnused(ctx context.Context, c *seed.Copy) (removed bool, err error) {
	if c == nil || c.Of.Name != "" || c.Changed {
		return false, nil
	}
	err = vc.withLocked(ctx, []seed.Key{c.Of}, func(inv *inventory) (err error) {
		if now := inv.copies[c.Volume]; now != nil && vc.isUnused(inv, now) {
			err = vc.dispose(ctx, inv, now)
		}
		removed = inv.copies[c.Volume] == nil
		return err
	})
	return removed, err
}
