package docker

import (
	"context"

	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/volume"
)

// Helpers runs containers that work on volumes for the node, on an Executor's engine.
type Helpers struct{ *Executor }

// Engine returns the engine's description.
func (e Helpers) Engine(ctx context.Context) (Engine, error) { return e.engine.info(ctx) }

// Start runs this binary as "meshswarm COMMAND DIR" in a container without a network, which has the directory dir
// and the mounts. It returns the container's ID. The engine removes the container when it ends.
func (e Helpers) Start(
	ctx context.Context, command, dir string, mounts []mount.Mount, labels map[string]string,
) (id string, err error) {
	return e.helpers.start(ctx, command, dir, mounts, labels)
}

// Stop removes a container of Start, and returns when it is gone.
func (e Helpers) Stop(ctx context.Context, id string) error {
	return e.containers.remove(ctx, id)
}

// CreateIncomplete creates a volume of this node that Config.Incomplete names, and returns the engine's volume of this
// name, which may be an older one. It adds to labels.
func (e Helpers) CreateIncomplete(ctx context.Context, name string, labels map[string]string) (volume.Volume, error) {
	return e.engineVolumes.createIncomplete(ctx, name, labels)
}

// Locate returns the engine's name for a volume, and labels that a move or a snapshot of it should carry.
func (e Helpers) Locate(ctx context.Context, name string) (inEngine string, labels map[string]string, _ error) {
	return e.copies.locate(ctx, name)
}

// MakeRoom removes the volume with a name if no task has changed it or runs with it, so that another can arrive.
func (e Helpers) MakeRoom(ctx context.Context, name string) error {
	return e.volumes.makeRoom(ctx, name)
}
