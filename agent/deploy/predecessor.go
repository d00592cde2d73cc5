package deploy

import (
	"cmp"
	"fmt"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/internal/pointer"
	"github.com/meshswarm/meshswarm/state"
)

// awaitedStop says that a prepared task waits for the one before it, which is finishing its work. It returns "" if the
// task does not.
func (s *Service) awaitedStop(t Task) string {
	if t.Status.State != swarm.TaskStateReady || t.DesiredState != swarm.TaskStateReady {
		return ""
	}

	for _, old := range s.Tasks {
		isStopping := old.Status.State == swarm.TaskStateRunning && !old.wanted() && !old.NodeDown
		isInPlace := state.PlaceOf(old.Slot, old.NodeID) == state.PlaceOf(t.Slot, t.NodeID)
		if isStopping && isInPlace && !state.IsHook(&old.Task) {
			grace := cmp.Or(pointer.Value(old.Spec.ContainerSpec).StopGracePeriod, new(state.DefaultStopGrace))
			return fmt.Sprintf("waits for the old task to finish, within its stop_grace_period of %s", *grace)
		}
	}
	return ""
}
