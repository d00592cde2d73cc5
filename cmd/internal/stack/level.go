package stack

import (
	"context"
	"fmt"

	"github.com/docker/docker/client"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/feature"
)

// checkLevel refuses a swarm that is too old for this command.
func checkLevel(ctx context.Context, node *client.Client) error {
	_, err := api.New(node).Level(ctx)
	return err
}

// postponeAddresses leaves out the fixed addresses of services that already run without them, while the swarm has nodes
// of the last release: those files must stay deployable during an upgrade. It refuses those of a new service.
func (plan *stackPlan) postponeAddresses(ctx context.Context) error {
	for i := range plan.stack.Services {
		s := &plan.stack.Services[i]
		have, exists := plan.have.services[s.Spec.Name]
		if state.FixedAddresses(&s.Spec) == nil || state.FixedAddresses(&have.Spec) != nil {
			continue
		}

		level, err := api.New(plan.node).Level(ctx)
		if err != nil || feature.FixedAddresses.At(level) {
			return err
		}
		if !exists {
			return fmt.Errorf("%sservice %s: %w", at(s), s.Key, feature.FixedAddresses.Refusal())
		}

		delete(s.Spec.Labels, state.LabelFixedAddresses)
		plan.p.Warn([]string{fmt.Sprintf("warning: %sservice %s gets its fixed address with the first deploy after "+
			"all nodes run %s", at(s), s.Key, feature.FixedAddresses.Release())})
	}
	return nil
}
