package docker

import (
	"context"
	"time"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/swarm"
)

// statusAge is how long Status may use what was seen of a container before.
const statusAge = 100 * time.Millisecond

// Status implements task.Controller.
func (c *controller) Status(ctx context.Context) (*swarm.ContainerStatus, error) {
	if st, ok := c.takeStatus(); ok {
		return &st, nil
	}
	found, err := c.inspect(ctx)
	if err != nil || found == nil {
		return nil, err
	}
	return new(statusOf(found)), nil
}

func statusOf(found *container.InspectResponse) swarm.ContainerStatus {
	return swarm.ContainerStatus{ContainerID: found.ID, PID: found.State.Pid, ExitCode: found.State.ExitCode}
}

// cacheStatus keeps what was just seen of the container, for the next Status.
func (c *controller) cacheStatus(st swarm.ContainerStatus) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.fresh, c.freshAt = st, time.Now()
}

// takeStatus returns the status that cacheStatus has kept, once, and only if it is recent.
func (c *controller) takeStatus() (swarm.ContainerStatus, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	at := c.freshAt
	c.freshAt = time.Time{}
	return c.fresh, time.Since(at) < statusAge
}
