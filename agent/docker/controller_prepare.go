package docker

import (
	"context"
	"errors"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/swarm"
	"golang.org/x/sync/errgroup"

	"github.com/meshswarm/meshswarm/agent/image"
)

// Prepare implements task.Controller.
func (c *controller) Prepare(ctx context.Context) error {
	spec, err := c.expand(ctx)
	if err != nil {
		return err
	}
	found, sb, err := c.inspectAll(ctx, spec)
	if err != nil {
		return err
	}
	err = c.prepare(ctx, spec, found, sb)
	inherited := sb != nil && sb.State.Running
	if inherited && errors.Is(err, errSandboxDied) {
		// If the node was killed while it started the sandbox, that only seemed to run. The task is not to blame.
		return c.Prepare(ctx)
	}
	return err
}

// prepare creates what is missing of a task. found is its container and sb its sandbox, and either may be nil.
func (c *controller) prepare(
	ctx context.Context, spec *swarm.ContainerSpec, found, sb *container.InspectResponse,
) (err error) {
	if found != nil {
		dead := c.sandbox.check(ctx, sb)
		if dead == nil {
			return c.sandbox.attach(ctx)
		}
		// The container joined a namespace that is gone: create both again.
		if err := c.containers.remove(ctx, found.ID); err != nil {
			return err
		}
	}
	if c.image.name == "" {
		if c.image, err = c.images.fetch(ctx, image.Name(spec.Image), c.task.RegistryAuth); err != nil {
			return err
		}
	}
	if err := c.fetchProjectFiles(ctx, spec); err != nil {
		return err
	}
	// A task that waits here leaves its predecessor running, and does not claim the volume.
	if err := c.checkWriters(ctx, spec); err != nil {
		return err
	}
	if err := c.sandbox.ensure(ctx, spec, sb); err != nil {
		return err
	}
	// The container is created while the sandbox sets up its devices.
	var g errgroup.Group
	g.Go(func() error { return c.sandbox.attach(ctx) })
	g.Go(func() error { return c.create(ctx, spec) })
	return g.Wait()
}
