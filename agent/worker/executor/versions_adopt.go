package executor

import (
	"context"
	"io"
	"slices"
	"strconv"

	"github.com/docker/docker/api/types/container"

	"github.com/meshswarm/meshswarm/agent/worker/seed"
	"github.com/meshswarm/meshswarm/internal/durable"
	"github.com/meshswarm/meshswarm/state"
)

// An adopted volume is an anonymous volume of the engine that holds a task's data, and would be removed with its
// container. This file copies its files into a kept volume when the task has ended. unnamed_adopt.go adopts them.

// rescueAdopted saves the adopted volumes of a container that is about to be removed with them.
func (vv *volumeVersions) rescueAdopted(ctx context.Context, c container.Summary) error {
	for _, m := range c.Mounts {
		recorded, err := vv.recorded(m)
		if err != nil {
			return err
		}
		if recorded == nil || !recorded.Adopted {
			continue
		}
		if err := vv.api.ContainerStop(ctx, c.ID, container.StopOptions{}); err != nil {
			return wrap("stop container", err)
		}
		return vv.settleMounts(ctx, c.Mounts, nil)
	}
	return nil
}

// hasAdopted reports whether a container may mount an adopted volume whose files have not been saved yet.
func (vv *volumeVersions) hasAdopted(c container.Summary) bool {
	return slices.ContainsFunc(c.Mounts, func(m container.MountPoint) bool {
		recorded, err := vv.recorded(m)
		return err != nil || (recorded != nil && recorded.Adopted)
	})
}

// endAdoption saves the files of an adopted volume whose task has ended, if the task has changed them.
func (vv *volumeVersions) endAdoption(ctx context.Context, inv *inventory, adopted *seed.Version) error {
	if adopted.Changed {
		if err := vv.saveAdopted(ctx, inv, adopted); err != nil {
			return err
		}
	}
	delete(inv.versions, adopted.Volume)
	return vv.records.Forget(adopted.Volume)
}

// saveAdopted copies the files of an adopted volume into a new kept volume. Until that is complete, the new volume
// counts as unused, and no task gets it.
func (vv *volumeVersions) saveAdopted(ctx context.Context, inv *inventory, adopted *seed.Version) error {
	key := adopted.Of
	c := newKept(key, adopted.Stack)
	c.Labels[state.LabelService], c.Labels[state.LabelSlot] = key.Service, strconv.Itoa(key.Slot)
	c.Service, c.Slot = key.Service, key.Slot
	defer vv.guard.release(adopted.Volume)
	if err := vv.create(ctx, inv, c, adopted.Volume, nil); err != nil {
		return err
	}
	err := vv.helpers.withVolume(ctx, c.Volume, func(id string) error {
		return vv.helpers.readVolume(ctx, adopted.Volume, func(archive io.Reader) error {
			err := vv.api.CopyToContainer(ctx, id, volumeMount, archive, container.CopyToContainerOptions{})
			return wrap("save the files of "+describeKey(key), err)
		})
	})
	if err != nil {
		return err
	}
	saved, err := vv.api.VolumeInspect(ctx, c.Volume)
	if err == nil {
		err = durable.SyncFileSystems(saved.Mountpoint) // the adopted volume is removed next
	}
	if err != nil {
		return wrap("save the files of "+describeKey(key), err)
	}
	c.Used, c.Changed = true, true
	c.Started = adopted.Started
	vv.log.Info("the files of an unnamed volume are kept from now on", "service", key.Service, "volume", c.Volume)
	return vv.records.SaveVersion(c)
}
