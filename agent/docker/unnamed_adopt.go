package docker

import (
	"context"
	"slices"

	"github.com/docker/docker/api/types/container"

	"github.com/meshswarm/meshswarm/agent/internal/volume/seed"
	"github.com/meshswarm/meshswarm/raft/state"
)

// Version 0.4 did not keep an unnamed volume if the image had anything at its path, even an empty directory. A task
// that 0.4 started may thus have its only data in an anonymous volume of the engine, which is removed with the
// container. The node adopts that volume while the task runs, and saves its files in a kept volume when the task has
// ended.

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
	if known, err := tv.versions.recorded(m); known != nil || err != nil {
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
	return tv.versions.withLocked(ctx, []seed.Key{key}, func(inv *inventory) error {
		v := inv.volume(m.Name)
		if v == nil {
			return nil
		}
		c := foreignVersion(v, key)
		c.Foreign, c.Adopted = false, true
		c.Service = key.Service
		c.Stack = tv.task.ServiceLabels[state.LabelStack]
		c.AddMountPoints(mountPointsIn(found, m.Name))
		inv.add(c)
		if err := tv.versions.records.SaveRecord(c, seed.Record{Files: files}); err != nil {
			return err
		}
		return tv.versions.examine(ctx, inv, c)
	})
}
