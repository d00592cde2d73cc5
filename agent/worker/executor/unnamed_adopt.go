package executor

import (
	"context"
	"errors"
	"os"
	"slices"

	"github.com/docker/docker/api/types/container"

	"github.com/meshswarm/meshswarm/agent/logs/tasklog"
	"github.com/meshswarm/meshswarm/agent/worker"
	"github.com/meshswarm/meshswarm/agent/worker/seed"
	"github.com/meshswarm/meshswarm/state"
)

// A task may have its only data in an anonymous volume of the engine, which is removed with the container: it started
// before its service kept unnamed volumes, or under a release that kept none at that path. The node adopts that volume,
// and saves its files in a kept volume when the task has ended.

// mayAdopt reports whether the task may have a volume that has yet to be adopted. Only a replica's belongs to the slot.
func (c *controller) mayAdopt() bool { return !c.adopted && !c.task.Task.Hook && keepsUnnamed(&c.task) }

// adoptStopped adopts the unnamed volumes of a task of 0.4 that was stopped before this process saw it run, by a reboot
// or by agent/migrate. It reads stored data: such a container stays in the engine.
func (c *controller) adoptStopped(ctx context.Context) error {
	if !c.mayAdopt() {
		return nil
	}
	if _, err := os.Stat(c.sandbox.dirs.of(c.id)); err != nil {
		return nil // the node has seen the task end, and a later task may have newer data
	}

	found, err := c.inspect(ctx)
	if found == nil || found.Config.Labels[tasklog.Label] != "" {
		return err
	}
	if err := c.adoptUnnamed(ctx, found); errors.Is(err, worker.ErrTemporary) {
		return err // this is the last chance, so the node tries again
	}
	return context.Cause(ctx)
}

// adoptUnnamed adopts those unnamed volumes of a task that its slot would keep today. It logs its error.
func (c *controller) adoptUnnamed(ctx context.Context, found *container.InspectResponse) error {
	if !c.mayAdopt() {
		return nil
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
			return err
		}
	}
	c.adopted = true
	return nil
}

func (tv *taskVolumes) adopt(ctx context.Context, found *container.InspectResponse, m container.MountPoint) error {
	if known, err := tv.versions.recorded(m); known != nil || err != nil {
		return err
	}
	if paths, err := tv.unnamedPaths(ctx, tv.task.Spec.ContainerSpec); !slices.Contains(paths, m.Destination) {
		return err
	}
	at := tv.imagePath(ctx, m.Destination)
	summary, err := at.summary()
	if err != nil || tv.endsWithTask(m.Destination, summary) {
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
		c.Service, c.SeedID = key.Service, summary.seedID
		c.Stack = tv.task.ServiceLabels[state.LabelStack]
		c.AddMountPoints(mountPointsIn(found, m.Name))
		inv.add(c)
		if err := tv.versions.records.SaveRecord(c, seed.Record{Files: files}); err != nil {
			return err
		}
		return tv.versions.examine(ctx, inv, c)
	})
}
