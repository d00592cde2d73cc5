package docker

import (
	"context"
	"io"
	"slices"
	"strconv"

	"github.com/docker/docker/api/types/container"

	"github.com/meshswarm/meshswarm/agent/internal/volume/seed"
	"github.com/meshswarm/meshswarm/raft/state"
	"github.com/meshswarm/meshswarm/secrets/durable"
)

// Version 0.4 did not keep a volume if the image had so much as an empty directory there. A task that it has started
// may thus have the only copy of its data in one of the engine's own unnamed volumes. The node adopts that volume while
// the task runs, and saves its files in a kept one when the task has ended.

// adoptUnnamed adopts those unnamed volumes of a running task that its slot would keep today.
func (c *controller) adoptUnnamed(ctx context.Context, found *container.InspectResponse) {
	if c.adopted || !keepsUnnamed(&c.task) {
		return
	}
	tv := c.volumesOf(found)
	for _, m := range found.Mounts {
		if !m.RW || !randomName.MatchString(m.Name) {
			continue
		}
		// After a failure, the volume is still reported as one that the next task will not get.
		if err := tv.adopt(ctx, found, m); err != nil {
			if ctx.Err() == nil {
				c.log.Warn("keep an unnamed volume for the next task", "path", m.Destination, "err", err)
			}
			return
		}
	}
	c.adopted = true
}

func (tv *taskVolumes) adopt(ctx context.Context, found *container.InspectResponse, m container.MountPoint) error {
	if known, err := tv.e.recordedCopy(m); known != nil || err != nil {
		return err
	}
	if paths, err := tv.unnamedPaths(ctx, tv.task.Spec.ContainerSpec); !slices.Contains(paths, m.Destination) {
		return err
	}
	at := tv.imagePath(ctx, m.Destination)
	if summary, err := at.summary(); err != nil || summary.hasFiles { // those may be code, which follows the image
		return err
	}
	files, err := at.list()
	if err != nil {
		return err
	}
	key := tv.unnamedKey(m.Destination)
	return tv.e.withCopies(ctx, []seed.Key{key}, func(inv *inventory) error {
		v := inv.volume(m.Name)
		if v == nil {
			return nil
		}
		c := foreignCopy(v, key)
		c.Foreign, c.Adopted, c.Service = false, true, key.Service
		c.Stack = tv.task.ServiceLabels[state.LabelStack]
		c.AddMountPoints(mountPointsIn(found, m.Name))
		inv.add(c)
		if err := tv.e.seeds.SaveRecord(c, seed.Record{Files: files}); err != nil {
			return err
		}
		return tv.e.examine(ctx, inv, c)
	})
}

// rescueAdopted saves the adopted volumes of a container that is about to be removed with them.
func (e *Executor) rescueAdopted(ctx context.Context, c container.Summary) error {
	for _, m := range c.Mounts {
		recorded, err := e.recordedCopy(m)
		if err != nil {
			return err
		}
		if recorded == nil || !recorded.Adopted {
			continue
		}
		if err := e.api.ContainerStop(ctx, c.ID, container.StopOptions{}); err != nil {
			return wrap("stop container", err)
		}
		return e.settleMounts(ctx, c.Mounts, nil)
	}
	return nil
}

// endAdoption saves the files of an adopted volume whose task has ended, if the task has changed them.
func (e *Executor) endAdoption(ctx context.Context, inv *inventory, adopted *seed.Copy) error {
	if adopted.Changed {
		if err := e.saveAdopted(ctx, inv, adopted); err != nil {
			return err
		}
	}
	delete(inv.copies, adopted.Volume)
	return e.seeds.Forget(adopted.Volume)
}

// saveAdopted copies an adopted volume. Until that is complete, the new volume counts as unused, and no task gets it.
func (e *Executor) saveAdopted(ctx context.Context, inv *inventory, adopted *seed.Copy) error {
	key := adopted.Of
	c := newKept(key, adopted.Stack)
	c.Labels[state.LabelService], c.Labels[state.LabelSlot] = key.Service, strconv.Itoa(key.Slot)
	c.Service, c.Slot = key.Service, key.Slot
	e.copies.claim(c.Volume, adopted.Volume)
	defer e.copies.release(adopted.Volume)
	if err := e.createCopy(ctx, inv, c, nil); err != nil {
		return err
	}
	err := e.withVolume(ctx, c.Volume, func(id string) error {
		return e.readVolume(ctx, adopted.Volume, func(archive io.Reader) error {
			err := e.api.CopyToContainer(ctx, id, volumeMount, archive, container.CopyToContainerOptions{})
			return wrap("save the files of "+describeKey(key), err)
		})
	})
	if err != nil {
		return err
	}
	saved, err := e.api.VolumeInspect(ctx, c.Volume)
	if err == nil {
		err = durable.SyncFileSystems(saved.Mountpoint) // the adopted volume is removed next
	}
	if err != nil {
		return wrap("save the files of "+describeKey(key), err)
	}
	c.Used, c.Changed, c.Started = true, true, adopted.Started
	e.log.Info("the files of an unnamed volume are kept from now on", "service", key.Service, "volume", c.Volume)
	return e.seeds.SaveCopy(c)
}
