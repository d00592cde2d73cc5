package agent

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/manager"
	"github.com/meshswarm/meshswarm/agent/worker/executor"
	"github.com/meshswarm/meshswarm/state"
)

// attachTimeout is how long a container waits to be connected to its networks. The value is Swarm's.
const attachTimeout = 20 * time.Second

// containerAttacher connects containers of `docker run --network` to the swarm's networks (api.Attacher): the leader
// creates a task for each, and the worker gives that task a sandbox.
type containerAttacher struct {
	swarmID, nodeID string

	// leader sends requests to the leader.
	leader func() manager.Client
	// await returns when a task of this node has reached a state, or has ended.
	await    func(ctx context.Context, taskID string, st swarm.TaskState) (swarm.TaskStatus, error)
	executor *executor.Executor
}

// Labels implements api.Attacher.
func (a *containerAttacher) Labels() map[string]string { return executor.Labels(a.swarmID, a.nodeID) }

// Attachable implements api.Attacher.
func (a *containerAttacher) Attachable(ctx context.Context) ([]state.AssignedNetwork, error) {
	return a.leader().Attachable(ctx)
}

// PodmanNetwork implements api.Attacher.
func (a *containerAttacher) PodmanNetwork(
	ctx context.Context, sandbox string, readOnly bool,
) (mode container.NetworkMode, binds []string, _ error) {
	return a.executor.PodmanNetwork(ctx, sandbox, readOnly)
}

// Attach implements api.Attacher.
func (a *containerAttacher) Attach(ctx context.Context, req state.AttachedContainer) (detach func(), err error) {
	ctx, cancel := context.WithTimeout(ctx, attachTimeout)
	defer cancel()
	taskID, err := a.leader().Attach(ctx, newAttachRequest(req))
	if err != nil {
		return nil, err
	}
	detach = func() {
		ctx, cancel := context.WithTimeout(context.Background(), attachTimeout)
		defer cancel()
		// If no manager answers, the task ends by itself: its container does not start.
		_ = a.leader().Detach(ctx, taskID)
	}
	ready := swarm.TaskStateStarting // by then its ports are known to be free, too
	if req.Joins {
		ready = swarm.TaskStateRunning
	}
	st, err := a.await(ctx, taskID, ready)
	switch {
	case err != nil && st.Err != "":
		err = fmt.Errorf("%s: %w", st.Err, err)
	case err == nil && state.Terminal(st.State):
		err = errors.New(st.Err)
	}
	if err != nil {
		detach()
		return nil, fmt.Errorf("connect the container to the swarm's networks: %w", err)
	}
	return detach, nil
}

// Disconnect implements api.Attacher.
func (a *containerAttacher) Disconnect(ctx context.Context, t state.AssignedTask, networkID string) error {
	ctx, cancel := context.WithTimeout(ctx, attachTimeout)
	defer cancel()
	if _, joins := state.AttachedTo(&t.Spec); !joins {
		return a.executor.RemoveDevice(ctx, t, networkID, func() error {
			return a.leader().Disconnect(ctx, t.Task.ID, networkID)
		})
	}
	err := a.leader().Detach(ctx, t.Task.ID)
	if err == nil {
		_, _ = a.await(ctx, t.Task.ID, swarm.TaskStateComplete) // it ends in any case
	}
	return err
}

func newAttachRequest(a state.AttachedContainer) manager.AttachRequest {
	return manager.AttachRequest{
		Name:     a.Name,
		Networks: a.Networks,
		Ports:    a.Ports,
		Spec:     executor.AttachmentSpec(a),
	}
}
