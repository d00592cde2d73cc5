package stack

import (
	"context"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/cmd/compose"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/feature"
)

// labelMayFinish lets a service without a restart policy run only once, as soon as all nodes support that. Unlike a
// restart policy, the label replaces no task. A service that Docker has deployed keeps Swarm's behaviour, as it does
// for the habits, until its stack adopts the defaults.
func (plan *stackPlan) labelMayFinish(ctx context.Context, s *compose.Service) error {
	if !s.MayFinish() || !state.HabitNames.In(s.Spec.Labels) {
		return nil
	}

	level, err := api.New(plan.node).Level(ctx)
	if err != nil {
		return err
	}

	if feature.OneShots.At(level) {
		s.Spec.Labels[state.LabelMayFinish] = "true"
	}
	return nil
}
