package converge

import (
	"maps"
	"slices"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/internal/pointer"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/label"
)

// recentCrash is how long a task that has ended by itself casts doubt on those that run.
const recentCrash = 10 * time.Minute

// ranBefore returns for how long all running tasks had already run when the service was changed. That time counts
// towards their monitoring period, so a change that starts no task has nothing to watch. It is 0 while a task is
// stopping, and after a recent crash.
//
// It never asks this machine's clock. A task's start is by its node's clock, which must agree with the leader's.
func (w *Watch) ranBefore(s *snapshot) time.Duration {
	if len(w.Moves) > 0 || (!w.Scale && mayActLater(&s.service)) {
		return 0
	}

	changed := s.service.UpdatedAt
	shortest := monitor(s)
	for _, t := range s.tasks {
		age := changed.Sub(t.Status.Timestamp)
		switch {
		case t.NodeID != "" && !s.nodeUp(t.NodeID):
		case t.Status.State == swarm.TaskStateShutdown:
		case Ended(t.Status.State):
			if age < recentCrash {
				return 0
			}
		case !live(t), t.Status.Timestamp.Before(t.CreatedAt):
			return 0
		default:
			shortest = min(shortest, age)
		}
	}
	return max(shortest, 0)
}

// mayActLater reports whether the last change of a service may have effects that its present tasks do not show yet: a
// hook, or a node's warning about a port or a site. A global service always may, because only its tasks say how many it
// needs, and the leader may not have looked at the change yet.
func mayActLater(s *swarm.Service) bool {
	old := s.PreviousSpec
	if old == nil || s.Spec.Mode.Global != nil {
		return true
	}

	actsLater := func(r *label.Row) bool {
		return r.Key == state.LabelPreStart || r.Key == state.LabelWeb || r.Key == state.LabelPublish
	}
	sameLabels := maps.Equal(state.Labels.Pick(s.Spec.Labels, actsLater), state.Labels.Pick(old.Labels, actsLater))
	samePorts := state.SameJSON(pointer.Value(s.Spec.EndpointSpec).Ports, pointer.Value(old.EndpointSpec).Ports)
	return !sameLabels || !samePorts
}

// hasStoppingTask reports whether a task is to stop, and its node has yet to report that.
func (s *snapshot) hasStoppingTask() bool {
	return slices.ContainsFunc(s.tasks, func(t swarm.Task) bool {
		return !live(t) && !Ended(t.Status.State) && (t.NodeID == "" || s.nodeUp(t.NodeID))
	})
}
