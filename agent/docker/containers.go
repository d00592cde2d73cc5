package docker

import (
	"context"
	"fmt"
	"os"
	"time"

	cerrdefs "github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/container"

	"github.com/meshswarm/meshswarm/agent/task"
	"github.com/meshswarm/meshswarm/internal/lib/ctxtime"
)

func (e *Executor) startContainer(ctx context.Context, id string) error {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Minute)
	defer cancel()
	err := e.api.ContainerStart(ctx, id, container.StartOptions{})
	e.noteMissingSysctl(err) // in the network "none"; the next task runs without it
	return wrap("start container", err)
}

// removeContainer removes a container with its anonymous volumes, running or not. If the engine is already removing it,
// for a node that was stopped meanwhile or for a user, it waits until that is done. It also tries again after an
// internal error: Podman answers with one if the container's process exits just before it is killed.
func (e *Executor) removeContainer(ctx context.Context, id string) error {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	for tries := 1; ; tries++ {
		err := e.api.ContainerRemove(ctx, id, container.RemoveOptions{Force: true, RemoveVolumes: true})
		switch {
		case err == nil, cerrdefs.IsNotFound(err):
			return nil
		case cerrdefs.IsInternal(err) && tries < removalTries:
		case !cerrdefs.IsConflict(err):
			return wrap("remove container", err)
		}
		if ctxtime.Sleep(ctx, removalPoll) != nil {
			return task.Temporary(wrap("remove container", err))
		}
	}
}

const (
	// removalPoll is how often removeContainer checks whether the engine has finished a removal.
	removalPoll = 100 * time.Millisecond
	// removalTries is how often it asks an engine that answers with internal errors.
	removalTries = 5
)

// discard removes a container that has done its work for a task. If that fails, it is removed with the task.
func (e *Executor) discard(ctx context.Context, id string) {
	if err := e.removeContainer(context.WithoutCancel(ctx), id); err != nil {
		e.log.Warn("remove a helper's container", "container", id, "err", err)
	}
}

func (e *Executor) removeDir(taskID string) error {
	if err := os.RemoveAll(e.dir(taskID)); err != nil {
		return fmt.Errorf("remove the sandbox's directory: %w", err)
	}
	return nil
}
