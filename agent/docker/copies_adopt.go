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

// An adopted volume is an anonymous volume of the engine that holds a task's data, and would be removed with its
// container. This file copies its files into a kept volume when the task has ended. unnamed_adopt.go adopts them.

// rescueAdopted saves the adopted volumes of a container that is about to be removed with them.
func (vc *volumeCopies) rescueAdopted(ctx context.Context, c container.Summary) error {
	for _, m := range c.Mounts {
		recorded, err := vc.recorded(m)
		if err != nil {
			return err
		}
		if recorded == nil || !recorded.Adopted {
			continue
		}
		if err := vc.api.ContainerStop(ctx, c.ID, container.StopOptions{}); err != nil {
			return wrap("stop container", err)
		}
		return vc.settleMounts(ctx, c.Mounts, nil)
	}
	return nil
}

// hasAdopted reports whether a container may mount an adopted volume whose files have not been saved yet.
func (vc *volumeCopies) hasAdopted(c container.Summary) bool {
	return slices.ContainsFunc(c.Mounts, func(m container.MountPoint) bool {
		recorded, err := vc.recorded(m)
		return err != nil || (recorded != nil && recorded.Adopted)
	})
}

// endAdoption saves the files of an adopted volume whose task has ended, if the task has changed them.
func (vc *volumeCopies) endAdoption(ctx context.Context, inv *inventory, adopted *seed.Copy) error {
	if adopted.Changed {
		if err := vc.saveAdopted(ctx, inv, adopted); err != nil {
			return err
		}
	}
	delete(inv.copies, adopted.Volume)
	return vc.records.Forget(adopted.Volume)
}

// saveAdopted copies the files of an adopted volume into a new kept volume. Until that is complete, the new volume
// counts as unused, and no task gets it.
func (vc *volumeCopies) saveAdopted(ctx context.Context, inv *inventory, adopted *seed.Copy) error {
	key := adopted.Of
	c := newKept(key, adopted.Stack)
	c.Labels[state.LabelService], c.Labels[state.LabelSlot] = key.Service, strconv.Itoa(key.Slot)
	c.Service, c.Slot = key.Service, key.Slot
	defer vc.guard.release(adopted.Volume)
	if err := vc.create(ctx, inv, c, adopted.Volume, nil); err != nil {
		return err
	}
	err := vc.helpers.withVolume(ctx, c.Volume, func(id string) error {
		return vc.helpers.readVolume(ctx, adopted.Volume, func(archive io.Reader) error {
			err := vc.api.CopyToContainer(ctx, id, volumeMount, archive, container.CopyToContainerOptions{})
			return wrap("save the files of "+describeKey(key), err)
		})
	})
	if err != nil {
		return err
	}
	saved, err := vc.api.VolumeInspect(ctx, c.Volume)
	if err == nil {
		err = durable.SyncFileSystems(saved.Mountpoint) // the adopted volume is removed next
	}
	if err != nil {
		return wrap("save the files of "+describeKey(key), err)
	}
	c.Used, c.Changed = true, true
	c.Started = adopted.Started
	vc.log.Info("the files of an unnamed volume are kept from now on", "service", key.Service, "volume", c.Volume)
	return vc.records.SaveCopy(c)
}
