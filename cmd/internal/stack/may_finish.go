package stack

import (
	"github.com/meshswarm/meshswarm/cmd/compose"
	"github.com/meshswarm/meshswarm/state"
)

// labelMayFinish lets a service without a restart policy run only once. Unlike a restart policy, the label replaces no
// task. A service that Docker has deployed keeps Swarm's behaviour, as it does for the habits, until its stack adopts
// the defaults.
func labelMayFinish(s *compose.Service) {
	if s.MayFinish() && state.HabitNames.In(s.Spec.Labels) {
		s.Spec.Labels[state.LabelMayFinish] = "true"
	}
}
