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
	"github.com/meshswarm/meshswarm/raft/state"
)

// needsSettling reports whether a routine look has anything to do for a copy.
func (e *Executor) needsSettling(inv *inventory, c *seed.Copy) bool {
	if c.Fork != "" {
		return false
	}
	if c.NeedsLook() {
		return !c.Running || e.copies.isLookDue(c.Volume)
	}
	all := inv.of(c.Of)
	isObsolete := slices.Contains(all.Obsolete(), c) && e.isFree(inv, c)
	adoptionEnds := c.Adopted && !c.Running
	return isObsolete || slices.Contains(all.Forks(), c) || adoptionEnds
}

// isFree reports whether no container has a copy, or is about to get it.
func (e *Executor) isFree(inv *inventory, c *seed.Copy) bool {
	return len(inv.users[c.Volume]) == 0 && !e.copies.isClaimed(c.Volume)
}

// settle finds out which copies of a locked volume tasks have changed. It then sets forks aside, and removes the copies
// that nobody needs.
func (e *Executor) settle(ctx context.Context, inv *inventory, key seed.Key) error {
	for _, c := range inv.of(key) {
		if c.NeedsLook() {
			if err := e.examine(ctx, inv, c); err != nil {
				return err
			}
		}
		if c.Adopted && !c.Running {
			if err := e.endAdoption(ctx, inv, c); err != nil {
				return err
			}
		}
	}
	for _, c := range inv.of(key).Forks() {
		c.Fork = c.Volume
		if key.Name != "" {
			c.Fork = key.Name + ".fork-" + randomSuffix()
		}
		e.log.Warn("a task wrote to a volume after its successor had started with another copy: the files are kept",
			"service", c.Service, "volume", c.Fork)
		if err := e.seeds.SaveCopy(c); err != nil {
			return err
		}
	}
	for _, c := range inv.of(key).Obsolete() {
		if !e.isFree(inv, c) {
			continue
		}
		if err := e.dispose(ctx, inv, c); err != nil {
			e.log.Warn("remove an unchanged copy of a volume", "volume", c.Volume, "err", err)
		}
	}
	return nil
}

func randomSuffix() string { return strings.ToLower(rand.Text()[:8]) }

// dispose removes a copy without containers, unless a last look finds it changed.
func (e *Executor) dispose(ctx context.Context, inv *inventory, c *seed.Copy) error {
	if c.Used {
		if err := e.examine(ctx, inv, c); err != nil || c.Changed {
			return err
		}
	}
	return e.removeCopy(ctx, inv, c)
}

func (e *Executor) removeCopy(ctx context.Context, inv *inventory, c *seed.Copy) error {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	if err := e.api.VolumeRemove(ctx, c.Volume, false); err != nil && !cerrdefs.IsNotFound(err) {
		return wrap("remove volume "+c.Volume, err)
	}
	inv.remove(c)
	return e.seeds.Forget(c.Volume)
}

// examine finds out whether a task has changed a copy, and stores the answer. A copy that cannot be read counts as
// changed.
func (e *Executor) examine(ctx context.Context, inv *inventory, c *seed.Copy) error {
	defer e.copies.noteLook(c.Volume, time.Now())
	record, err := e.seeds.Record(c)
	if err != nil {
		return err
	}
	comparison := seed.Comparison{Seeded: record.Files, MountPoints: c.MountPoints, Thorough: !c.Running, Limit: 1}
	changes, err := e.changesIn(ctx, inv, c, comparison)
	if ctx.Err() != nil || errors.Is(err, task.ErrTemporary) {
		return cmp.Or(context.Cause(ctx), err)
	}
	if err != nil {
		e.log.Warn("a volume cannot be read, so it counts as changed", "volume", c.Volume, "err", err)
	}
	changed := err != nil || len(changes) > 0
	examined := !changed && !c.Running
	if changed == c.Changed && examined == c.Examined && !c.Unknown {
		return nil
	}
	c.Changed, c.Examined, c.Unknown = changed, examined, false
	return e.seeds.SaveCopy(c)
}

// changesIn compares a copy's directory. If the node's account cannot read all of that, it asks the engine for it.
func (e *Executor) changesIn(
	ctx context.Context, inv *inventory, c *seed.Copy, comparison seed.Comparison,
) (changes []string, err error) {
	if v := inv.volume(c.Volume); v != nil {
		if changes, err := comparison.InDirectory(v.Mountpoint); err == nil {
			return changes, nil
		}
	}
	err = e.readVolume(ctx, c.Volume, func(archive io.Reader) (err error) {
		changes, err = comparison.InArchive(archive)
		return wrap("read volume "+c.Volume, err)
	})
	return changes, err
}

// volumeMount is where the node's own containers have a volume.
const volumeMount = "/volume"

// readVolume calls read with a tar archive of a volume.
func (e *Executor) readVolume(ctx context.Context, name string, read func(io.Reader) error) error {
	return e.withVolume(ctx, name, func(id string) error {
		archive, _, err := e.api.CopyFromContainer(ctx, id, volumeMount+"/.")
		if err != nil {
			return wrap("read volume "+name, err)
		}
		defer archive.Close()
		return read(archive)
	})
}

// withVolume calls do with a container that has a volume at volumeMount, and is never started.
func (e *Executor) withVolume(ctx context.Context, name string, do func(id string) error) error {
	labels := Labels(e.cfg.SwarmID, e.cfg.NodeID)
	labels[state.LabelTask] = state.NewID() // after a crash, it is removed like the container of an unknown task
	id, err := e.createOwn(ctx,
		&container.Config{Entrypoint: []string{"/none"}, User: "0:0", Labels: labels},
		&container.HostConfig{NetworkMode: "none", Mounts: []mount.Mount{ownMount(name)}})
	if err != nil {
		return wrap("create a container for volume "+name, err)
	}
	defer e.discard(ctx, id)
	return do(id)
}

func ownMount(volume string) mount.Mount {
	return mount.Mount{
		Type: mount.TypeVolume, Source: volume, Target: volumeMount, VolumeOptions: &mount.VolumeOptions{NoCopy: true},
	}
}

// keysOf returns the volumes of which a container mounts a recorded copy.
func (e *Executor) keysOf(mounts []container.MountPoint) (keys []seed.Key, _ error) {
	for _, m := range mounts {
		c, err := e.recordedCopy(m)
		if err != nil {
			return nil, err
		}
		if c != nil && !slices.Contains(keys, c.Of) {
			keys = append(keys, c.Of)
		}
	}
	return keys, nil
}

// recordedCopy returns what was last stored about the volume of a container's mount, or nil.
func (e *Executor) recordedCopy(m container.MountPoint) (*seed.Copy, error) {
	if m.Type != mount.TypeVolume || m.Name == "" {
		return nil, nil
	}
	return e.seeds.Last(m.Name)
}

// settleMounts settles the copies of a container that has ended. then may add to their records, and may be nil.
func (e *Executor) settleMounts(ctx context.Context, mounts []container.MountPoint, then func(*inventory) error) error {
	keys, err := e.keysOf(mounts)
	if err != nil || len(keys) == 0 {
		return err
	}
	if then == nil {
		then = func(*inventory) error { return nil }
	}
	return e.withCopies(ctx, keys, then)
}

// forgetRemoved removes the records of volumes that no longer exist.
func (e *Executor) forgetRemoved(ctx context.Context, inv *inventory) error {
	recorded, err := e.seeds.Volumes()
	for name := range recorded {
		if inv.volume(name) != nil || e.copies.isClaimed(name) {
			continue
		}
		// It may be newer than the inventory.
		if _, failure := e.api.VolumeInspect(ctx, name); cerrdefs.IsNotFound(failure) && !e.copies.isClaimed(name) {
			err = errors.Join(err, e.seeds.Forget(name))
		}
	}
	return err
}
