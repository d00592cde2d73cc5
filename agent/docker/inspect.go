package docker

import (
	"context"

	cerrdefs "github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/container"
)

// inspectContainer inspects a container, and asks once more after an internal error. Podman answers with one if the
// container's process exits while it reads the process's control group.
func (e *Executor) inspectContainer(ctx context.Context, id string) (container.InspectResponse, error) {
	found, err := e.api.ContainerInspect(ctx, id)
	if cerrdefs.IsInternal(err) {
		return e.api.ContainerInspect(ctx, id)
	}
	return found, err
}
