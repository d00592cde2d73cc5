package docker

import (
	"time"

	"github.com/docker/docker/api/types/container"
)

// Docker calls a container unhealthy from the moment that it is paused until its next check succeeds. If the checks
// fail instead, it sends no event, because that word stays the same.

const (
	// defaultHealthRetries is Docker's.
	defaultHealthRetries = 3
	recheckInterval      = 2 * time.Second
)

// failsChecks reports whether a container is unhealthy because of its checks, and not because of a pause.
func failsChecks(c *container.InspectResponse) bool {
	retries := defaultHealthRetries
	if check := c.Config.Healthcheck; check != nil && check.Retries > 0 {
		retries = check.Retries
	}
	h := c.State.Health
	return h != nil && h.Status == container.Unhealthy && h.FailingStreak >= retries
}

// recheck returns when to look at a container again although no event has come; nil: never.
func recheck(c *container.InspectResponse) <-chan time.Time {
	if h := c.State.Health; h != nil && h.Status == container.Unhealthy {
		return time.After(recheckInterval)
	}
	return nil
}
