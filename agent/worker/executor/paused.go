package executor

import (
	"time"

	"github.com/docker/docker/api/types/container"
)

// Docker reports a container as unhealthy from the moment that it is paused until its next check succeeds. If the
// checks fail instead, Docker sends no event, because the status stays "unhealthy".

const (
	// defaultHealthRetries is Docker's.
	defaultHealthRetries = 3
	recheckInterval      = 2 * time.Second
)

// failsChecks reports whether a container is unhealthy because of its checks, and not because of a pause.
func failsChecks(c *container.InspectResponse) bool {
	h := c.State.Health
	return h != nil && h.Status == container.Unhealthy && h.FailingStreak >= retriesOf(c)
}

// retriesOf returns how many checks in a row have to fail.
func retriesOf(c *container.InspectResponse) int {
	if check := c.Config.Healthcheck; check != nil && check.Retries > 0 {
		return check.Retries
	}
	return defaultHealthRetries
}

// recheck returns a timer for inspecting an unhealthy container again without an event. It is nil for other containers.
func recheck(c *container.InspectResponse) <-chan time.Time {
	if h := c.State.Health; h != nil && h.Status == container.Unhealthy {
		return time.After(recheckInterval)
	}
	return nil
}
