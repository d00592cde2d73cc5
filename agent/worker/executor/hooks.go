package executor

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/docker/docker/api/types/container"

	"github.com/meshswarm/meshswarm/agent/worker"
	"github.com/meshswarm/meshswarm/internal/lag"
	"github.com/meshswarm/meshswarm/secrets/secretenv"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

const (
	// postStartLimit is how long all post_start hooks of a task may take.
	postStartLimit = 5 * time.Minute
	// leastGrace is how many seconds a container has to stop after pre_stop has used up its grace period.
	leastGrace = 2
)

// postStart runs the post_start hooks of a container that was started. If one fails, it stops the container.
func (c *controller) postStart(ctx context.Context, id string) error {
	if _, has := c.task.Spec.ContainerSpec.Labels[state.LabelPostStart]; !has || c.postStarted {
		return nil
	}
	worker.ProgressMessage(ctx, reason.Public("running post_start"))
	failure := c.runHooks(ctx, id, state.LabelPostStart, postStartLimit)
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
		return reason.Errorf("post_start failed: %v", failure) // never temporary: the container is stopped
	}
	c.postStarted = true
	return nil
}

// preStop runs the pre_stop hooks of a running container, once, and returns the seconds that are left of its grace
// period. A failure does not keep the container from being stopped; Shutdown reports it.
func (c *controller) preStop(ctx context.Context, id string) (left int) {
	grace := graceOf(c.task.Spec.ContainerSpec)
	if _, has := c.task.Spec.ContainerSpec.Labels[state.LabelPreStop]; !has || c.preStopped {
		return grace
	}
	c.preStopped = true
	start := time.Now()
	if err := c.runHooks(ctx, id, state.LabelPreStop, time.Duration(grace)*time.Second); err != nil {
		c.preStopErr = reason.Errorf("%w: %v", worker.ErrPreStop, err)
	}
	return max(grace-int(time.Since(start).Seconds()), min(grace, leastGrace))
}

// runHooks runs the hooks of a label in a container, one after another, until one fails.
func (c *controller) runHooks(ctx context.Context, id, label string, limit time.Duration) error {
	all, err := state.ParseHooks(c.task.Spec.ContainerSpec.Labels, label)
	if err != nil {
		return err
	}
	withTimeout := context.WithTimeout // others rely on the end of the grace period
	if label == state.LabelPostStart {
		withTimeout = lag.Process.WithTimeout
	}
	ctx, cancel := withTimeout(ctx, limit)
	defer cancel()
	for _, h := range all {
		options := container.ExecOptions{Cmd: h.Command, User: h.User, WorkingDir: h.WorkingDir, Env: h.Environment}
		if state.HasSecretVariables(&c.task.Spec) {
			options.Cmd, options.Env = secretenv.Exec(options.Cmd, options.Env)
		}
		err := c.containers.runProcess(ctx, id, options, quoteBoth)
		switch {
		case err != nil && errors.Is(context.Cause(ctx), context.DeadlineExceeded):
			return reason.Private(fmt.Sprintf("%s has not finished after %s", h.Command[0], limit)).Err()
		case err != nil:
			return reason.Errorf("%s: %w", reason.Private(h.Command[0]), err)
		}
	}
	return nil
}
