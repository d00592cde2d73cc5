package docker

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/docker/docker/api/types/container"

	"github.com/meshswarm/meshswarm/agent/secretenv"
	"github.com/meshswarm/meshswarm/agent/task"
	"github.com/meshswarm/meshswarm/raft/state"
)

const (
	// postStartLimit is how long all post_start hooks of a task may take.
	postStartLimit = 5 * time.Minute
	// leastGrace is how many seconds a container has to stop after pre_stop has used up its grace period.
	leastGrace = 2
)

// hooks runs the post_start and pre_stop hooks of a task in its container. The zero value has run none.
type hooks struct {
	postStarted, preStopped bool  // by this process
	preStopErr              error // a failure that Shutdown has not reported yet
}

// postStart runs the post_start hooks of a container that was started. If one fails, it stops the container.
func (h *hooks) postStart(ctx context.Context, c *controller, id string) error {
	if _, has := c.task.Spec.ContainerSpec.Labels[state.LabelPostStart]; !has || h.postStarted {
		return nil
	}
	task.Progress(ctx, "running post_start")
	failure := runHooks(ctx, c, id, state.LabelPostStart, postStartLimit)
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	if failure != nil {
		// If the container has ended meanwhile, that is the cause.
		if found, err := c.inspect(ctx); err != nil || found == nil || !found.State.Running {
			return err
		}
		if err := c.stop(ctx); err != nil {
			return err
		}
		return fmt.Errorf("post_start failed: %v", failure) // never temporary: the container is stopped
	}
	h.postStarted = true
	return nil
}

// preStop runs the pre_stop hooks of a running container, once, and returns the seconds that are left of its grace
// period. A failure does not keep the container from being stopped; Shutdown reports it.
func (h *hooks) preStop(ctx context.Context, c *controller, id string) (left int) {
	grace := graceOf(c.task.Spec.ContainerSpec)
	if _, has := c.task.Spec.ContainerSpec.Labels[state.LabelPreStop]; !has || h.preStopped {
		return grace
	}
	h.preStopped = true
	start := time.Now()
	if err := runHooks(ctx, c, id, state.LabelPreStop, time.Duration(grace)*time.Second); err != nil {
		h.preStopErr = fmt.Errorf("%w: %v", task.ErrPreStop, err)
	}
	return max(grace-int(time.Since(start).Seconds()), min(grace, leastGrace))
}

// runHooks runs the hooks of a label in a container, one after another, until one fails.
func runHooks(ctx context.Context, c *controller, id, label string, limit time.Duration) error {
	all, err := state.ParseHooks(c.task.Spec.ContainerSpec.Labels, label)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	for _, h := range all {
		options := container.ExecOptions{Cmd: h.Command, User: h.User, WorkingDir: h.WorkingDir, Env: h.Environment}
		if state.HasSecretVariables(&c.task.Spec) {
			options.Cmd, options.Env = secretenv.Exec(options.Cmd, options.Env)
		}
		switch err := runProcess(ctx, c.e, id, options, true); {
		case err != nil && errors.Is(ctx.Err(), context.DeadlineExceeded):
			return fmt.Errorf("%s has not finished after %s", h.Command[0], limit)
		case err != nil:
			return fmt.Errorf("%s: %w", h.Command[0], err)
		}
	}
	return nil
}
