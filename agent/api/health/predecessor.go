package health

import (
	"cmp"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
)

// awaitsOldTask reports whether a prepared task waits for an old one that is finishing its work, and has not done so
// for much longer than that task's grace period.
func (c tally) awaitsOldTask(now time.Time) bool {
	if c.starting == nil || c.stopping == nil || c.starting.Status.State != swarm.TaskStateReady {
		return false
	}

	container := cmp.Or(c.stopping.Spec.ContainerSpec, &swarm.ContainerSpec{})
	grace := *cmp.Or(container.StopGracePeriod, new(state.DefaultStopGrace))
	return now.Sub(c.starting.CreatedAt) < grace+slowStart
}
