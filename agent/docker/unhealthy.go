package docker

import (
	"context"
	"time"

	"github.com/docker/docker/api/types/container"

	"github.com/meshswarm/meshswarm/agent/task"
	"github.com/meshswarm/meshswarm/internal/reason"
	"github.com/meshswarm/meshswarm/raft/state"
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
// unless the service has state.HabitSlowStart, no start period, and time left of its update timeout.
func (c *controller) unhealthyAtStart(ctx context.Context, found *container.InspectResponse) error {
	cause := unhealthyError(found.State)
	check := found.Config.Healthcheck
	hasStartPeriod := check != nil && check.StartPeriod > 0
	started := timeOf(found.State.StartedAt)
	if hasStartPeriod && c.reprieve.lag.Left(started, check.StartPeriod) > 0 {
		return nil // the engine has counted time that the node lost
	}
	if hasStartPeriod || !state.HabitSlowStart.In(c.task.ServiceLabels) {
		return c.unhealthy(ctx, reason.Errorf("%w; correct the check, or for a slow start raise its start_period",
			cause))
	}
	limit := state.UpdateTimeout(c.task.ServiceLabels)
	left := c.reprieve.lag.Left(started, limit)
	if left <= 0 {
		never := reason.Sprintf("%s%s", state.NeverHealthy, limit).As(reason.NeverHealthy)
		return c.unhealthy(ctx, reason.Errorf("%w; %s", cause, never))
	}
	c.patience = time.After(left)
	if !c.slow {
		c.slow = true
		message := reason.Sprintf("%s%s; it has %s to pass, or the check's start_period", state.NotHealthyYet,
			failedCheck(found.State), limit)
		task.ProgressMessage(ctx, message.As(reason.NotHealthyYet))
	}
	return nil
}
