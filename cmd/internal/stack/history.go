package stack

import (
	"context"
	"slices"

	"github.com/meshswarm/meshswarm/internal/feature"
	"github.com/meshswarm/meshswarm/internal/ownapi"
	"github.com/meshswarm/meshswarm/raft/state"
)

// stackHistory is what a plan knows of its stack's deploys.
type stackHistory struct {
	history []state.Deploy
	// leaderRuns is set once the deploy is handed to the leader.
	leaderRuns bool
	// safe is set if this deploy probes sites, and is undone if it fails (state.Deploy.Safe).
	safe bool
	// undoUnavailable is set if a deploy that the command has carried out is not undone for lack of safe deploys, which
	// only the leader offers.
	undoUnavailable bool
	// restores is the entry that a rollback returns to; nil in other plans.
	restores *state.Deploy
	// wanted are the services of this deploy's entry.
	wanted []state.DeployedService
}

// readHistory reads the stack's deploys, if the swarm keeps a history.
func (plan *stackPlan) readHistory(ctx context.Context) (err error) {
	if err := plan.o.askLevel(ctx, plan.node, plan.stack.Name); err != nil {
		return err
	}
	if plan.supports(feature.StackHistory) {
		plan.history, err = ownapi.New(plan.node).Deploys(ctx, plan.stack.Name)
	}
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
