package executor

import (
	"context"

	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/volume"
)

// Helpers runs containers that work on volumes for the node, on an Executor's engine.
type Helpers struct{ *Executor }

// Engine returns the engine's description.
func (e Helpers) Engine(ctx context.Context) (Engine, error) { return e.engine.info(ctx) }

// Start runs this binary as "meshswarm COMMAND DIR" in a container without a network. The container mounts dir at DIR,
// in addition to mounts. Start returns the container's ID. The engine removes the container when it ends.
func (e Helpers) Start(
	ctx context.Context, command, dir string, mounts []mount.Mount, labels map[string]string,
) (id string, err error) {
	return e.helpers.start(ctx, command, dir, mounts, labels)
}

// Stop removes a container of Start, and returns when it is gone.
func (e Helpers) Stop(ctx context.Context, id string) error {
	return e.containers.remove(ctx, id)
}

// CreateIncomplete creates a volume that is about to be filled, so Config.Incomplete must already list its name. If a
// volume of that name exists, it is returned instead. The node's own labels are added to the map labels.
func (e Helpers) CreateIncomplete(ctx context.Context, name string, labels map[string]string) (volume.Volume, error) {
	return e.engineVolumes.createIncomplete(ctx, name, labels)
}

// Locate returns the engine's name for a volume, and labels that a move or a snapshot of it should carry.
func (e Helpers) Locate(ctx context.Context, name string) (inEngine string, labels map[string]string, _ error) {
	return e.versions.locate(ctx, name)
}

// MakeRoom removes a volume that started with files, so that another volume of that name can arrive. It does nothing if
// a task has changed the volume or is running with it.
func (e Helpers) MakeRoom(ctx context.Context, name string) error {
	return e.volumes.makeRoom(ctx, name)
}
