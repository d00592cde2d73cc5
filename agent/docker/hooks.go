package docker

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/pkg/stdcopy"

	"github.com/meshswarm/meshswarm/agent/ctxtime"
	"github.com/meshswarm/meshswarm/agent/task"
	"github.com/meshswarm/meshswarm/raft/state"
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
	task.Progress(ctx, "running post_start")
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
		return fmt.Errorf("post_start failed: %v", failure) // never temporary: the container is stopped
	}
	c.postStarted = true
	return nil
}

// preStop runs the pre_stop hooks of a running container, once, and returns the seconds that are left of its grace
// period. A failure does not keep the container from being stopped; Shutdown reports it.
func (c *controller) preStop(ctx context.Context, id string, grace int) (left int) {
	if _, has := c.task.Spec.ContainerSpec.Labels[state.LabelPreStop]; !has || c.preStopped {
		return grace
	}
	c.preStopped = true
	start := time.Now()
	if err := c.runHooks(ctx, id, state.LabelPreStop, time.Duration(grace)*time.Second); err != nil {
		c.preStopErr = fmt.Errorf("%w: %v", task.ErrPreStop, err)
	}
	return max(grace-int(time.Since(start).Seconds()), min(grace, leastGrace))
}

// runHooks runs the hooks of a label in a container, one after another, until one fails.
func (c *controller) runHooks(ctx context.Context, id, label string, limit time.Duration) error {
	hooks, err := state.ParseHooks(c.task.Spec.ContainerSpec.Labels, label)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	for _, h := range hooks {
		switch err := c.exec(ctx, id, h); {
		case err != nil && errors.Is(ctx.Err(), context.DeadlineExceeded):
			return fmt.Errorf("%s has not finished after %s", h.Command[0], limit)
		case err != nil:
			return fmt.Errorf("%s: %w", h.Command[0], err)
		}
	}
	return nil
}

// exec runs a hook, and waits for its end. The error of one that fails has the end of its output.
func (c *controller) exec(ctx context.Context, id string, h state.Hook) error {
	options := container.ExecOptions{
		Cmd: h.Command, User: h.User, WorkingDir: h.WorkingDir, Env: h.Environment,
		AttachStdout: true, AttachStderr: true,
	}
	made, err := c.e.api.ContainerExecCreate(ctx, id, options)
	if err != nil {
		return err
	}
	stream, err := c.e.api.ContainerExecAttach(ctx, made.ID, container.ExecAttachOptions{})
	if err != nil {
		return err
	}
	defer stream.Close()
	defer context.AfterFunc(ctx, stream.Close)()
	var out outputEnd
	_, _ = stdcopy.StdCopy(&out, &out, stream.Reader) // the exit code decides
	for {
		switch st, err := c.e.api.ContainerExecInspect(ctx, made.ID); {
		case err != nil:
			return err
		case !st.Running && st.ExitCode == 0:
			return nil
		case !st.Running:
			text := strings.Join(strings.Fields(strings.ToValidUTF8(string(out), "")), " ")
			return errors.New(strings.TrimSuffix(fmt.Sprintf("exit code %d: %s", st.ExitCode, text), ": "))
		}
		if err := ctxtime.Sleep(ctx, removalPoll); err != nil {
			return err
		}
	}
}

// outputEnd keeps the last bytes that were written to it.
type outputEnd []byte

func (o *outputEnd) Write(p []byte) (int, error) {
	*o = append(*o, p...)
	*o = (*o)[max(0, len(*o)-maxHealthOutput):]
	return len(p), nil
}
