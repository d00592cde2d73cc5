package executor

import (
	"context"
	"time"

	"github.com/docker/docker/api/types/container"

	"github.com/meshswarm/meshswarm/agent/worker"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

// unhealthy stops a container that has become unhealthy.
func (c *controller) unhealthy(ctx context.Context, cause error) error {
	if err := c.stop(ctx); err != nil {
		return err
	}
	found, err := c.inspect(ctx)
	if err != nil {
		return err
	}
	st := &container.State{}
	if found != nil {
		st = found.State
	}
	return exitError(st, cause)
}

// unhealthyAtStart handles a container that is unhealthy before it has ever passed a check. It stops the container,
// unless that may be replaying a log, or the service has state.HabitSlowStart and time left of its update
// timeout.
func (c *controller) unhealthyAtStart(ctx context.Context, found *container.InspectResponse) error {
	cause := unhealthyError(found.State)
	check := found.Config.Healthcheck
	started := timeOf(found.State.StartedAt)
	if check != nil && check.StartPeriod > 0 && c.reprieve.lag.Left(started, check.StartPeriod) > 0 {
		return nil // the engine has counted time that the node lost
	}
	if mayReplay, err := c.mayReplay(ctx, found); err != nil {
		return err
	} else if mayReplay {
		c.spare(ctx, found, replayLook, "it is not stopped, because it may still be recovering its restored data")
		return nil
	}
	if !state.HabitSlowStart.In(c.task.ServiceLabels) {
		return c.unhealthy(ctx, reason.Errorf("%w; correct the check, or for a slow start raise its start_period",
			cause))
	}
	limit := state.UpdateTimeout(c.task.ServiceLabels)
	left := c.reprieve.lag.Left(started, limit)
	if left <= 0 {
		never := reason.Sprintf("%s%s", state.NeverHealthy, limit).As(reason.NeverHealthy)
		return c.unhealthy(ctx, reason.Errorf("%w; %s", cause, never))
	}
	c.spare(ctx, found, left, "it has "+limit.String()+" to pass")
	return nil
}

// spare lets a starting container that fails its checks run for some more time, and reports that once.
func (c *controller) spare(ctx context.Context, found *container.InspectResponse, more time.Duration, why string) {
	c.patience = time.After(more)
	if !c.slow {
		c.slow = true
		message := reason.Sprintf("%s%s; %s", state.NotHealthyYet, failedCheck(found.State), why)
		worker.ProgressMessage(ctx, message.As(reason.NotHealthyYet))
	}
}
