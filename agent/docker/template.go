package docker

import (
	"context"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/raft/state"
)

// expand returns the task's container spec with the placeholders in environment values, host name and mounts expanded.
func (c *controller) expand(ctx context.Context) (*swarm.ContainerSpec, error) {
	spec := *c.task.Spec.ContainerSpec
	p, err := c.placeholders(ctx)
	if err != nil {
		return nil, err
	}
	err = p.ExpandContainer(&spec)
	return &spec, err
}

func (c *controller) placeholders(ctx context.Context) (state.Placeholders, error) {
	info, err := c.e.engine(ctx)
	platform := swarm.Platform{Architecture: info.Architecture, OS: info.OSType}
	return state.NewPlaceholders(&c.task.Task, c.task.ServiceLabels, c.e.cfg.Renamed(), platform), err
}
