package stack

import (
	"context"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/cmd/compose"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/feature"
)

// labelMountBackups repeats a service's `x-backup: true` for its paths of the machine, where the service's own label
// does not say that (state.OnlyEnablesOptions).
func (plan *stackPlan) labelMountBackups(ctx context.Context, s *compose.Service) error {
	labels := s.Spec.Labels
	if !s.BacksUpAll || !state.OnlyEnablesOptions(labels) {
		return nil
	}

	level, err := api.New(plan.node).Level(ctx)
	if err != nil || !feature.InPlaceBackups.At(level) {
		return err
	}

	for _, d := range state.DataOf(&s.Spec, nil) {
		if d.Path != "" && labels[state.LabelMountBackup+d.Target] == "" {
			labels[state.LabelMountBackup+d.Target] = "true"
		}
	}
	return nil
}
