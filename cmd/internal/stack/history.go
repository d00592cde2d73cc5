package stack

import (
	"context"
	"slices"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/state"
)

// stackHistory is what a plan knows of its stack's deploys.
type stackHistory struct {
	history []state.Deploy
	// safe is set if this deploy probes sites, and is undone if it fails (state.Deploy.Safe).
	safe bool
	// restores is the entry that a rollback returns to; nil in other plans.
	restores *state.Deploy
	// stayed names whatever a rollback does not restore.
	stayed []state.StayedService
	// wanted are the services of this deploy's entry.
	wanted []state.DeployedService
}

// readHistory reads the stack's deploys.
func (plan *stackPlan) readHistory(ctx context.Context) (err error) {
	plan.history, err = api.New(plan.node).Deploys(ctx, plan.stack.Name)
	return err
}

// inHistory reports whether a rollback could need a secret or config.
func (plan *stackPlan) inHistory(k *stackContent, name string) bool {
	return slices.ContainsFunc(plan.history, func(d state.Deploy) bool {
		return slices.ContainsFunc(d.Services, func(s state.DeployedService) bool {
			return slices.Contains(k.NamesIn(&s.Spec), name)
		})
	})
}
