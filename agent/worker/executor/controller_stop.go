package executor

import (
	"context"
	"errors"
	"time"

	cerrdefs "github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
)

// killMargin is how much longer than the grace period the engine may take.
const killMargin = 15 * time.Second

// Shutdown implements worker.Controller.
func (c *controller) Shutdown(ctx context.Context) error {
	if err := c.adoptStopped(ctx); err != nil {
		return err
	}
	if err := c.stop(ctx); err != nil {
		return err
	}
	if err := c.clusterVolumes.TaskStopped(c.id); err != nil {
		return err
	}
	c.examineVersions(ctx)
	c.sandbox.linger(ctx)
	err := c.sandbox.remove(ctx)
	if err == nil {
		err, c.preStopErr = c.preStopErr, nil
	}
	return err
}

// graceOf returns a container's stop grace period in whole seconds, rounded up. Podman needs the explicit number,
// because it has no default for zero.
func graceOf(s *swarm.ContainerSpec) int {
	grace := state.DefaultStopGrace
	if s.StopGracePeriod != nil {
		grace = *s.StopGracePeriod
	}
	return int((grace + time.Second - 1) / time.Second)
}

// stop stops the task's container: pre_stop, stop signal, grace period, kill.
func (c *controller) stop(ctx context.Context) error {
	c.status.take()
	found, err := c.inspect(ctx)
	if err != nil || found == nil || !found.State.Running {
		return err
	}
	c.stopped = true
	seconds := c.preStop(ctx, found.ID)
	stopCtx, cancel := context.WithTimeout(ctx, time.Duration(seconds)*time.Second+killMargin)
	defer cancel()
	err = c.engine.api.ContainerStop(stopCtx, found.ID, container.StopOptions{Timeout: &seconds})
	if err == nil || cerrdefs.IsNotFound(err) {
		return nil
	}
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	c.log.Warn("container did not stop, killing it", "err", err)
	killCtx, cancelKill := context.WithTimeout(ctx, callTimeout)
	defer cancelKill()
	killErr := c.engine.api.ContainerKill(killCtx, found.ID, "KILL")
	if killErr == nil || cerrdefs.IsNotFound(killErr) || cerrdefs.IsConflict(killErr) {
		return nil
	}
	return wrap("stop container", errors.Join(err, killErr))
}
