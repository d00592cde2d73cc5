package stack

import (
	"context"
	"fmt"
	"slices"

	"github.com/meshswarm/meshswarm/internal/ownapi"
	"github.com/meshswarm/meshswarm/raft/state"
)

// stackHistory is what a plan knows of its stack's deploys.
type stackHistory struct {
	// recorded is set if the swarm keeps a history of deploys (state.DeployLevel), and leaderRuns if its leader carries
	// them out (state.RunLevel).
	recorded, leaderRuns bool
	history              []state.Deploy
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
	plan.history, err = ownapi.New(plan.node).Deploys(ctx, plan.stack.Name)
	plan.recorded = err == nil
	if ownapi.NoHistory(err) {
		return nil
	}
	return err
}

// askLeader finds out whether the leader carries out deploys, and so whether this one can be safe. Unless the files set
// x-safe-deploys, a new stack has safe deploys, and an existing stack keeps its setting.
func (plan *stackPlan) askLeader(ctx context.Context) error {
	if plan.recorded {
		_, err := ownapi.New(plan.node).DeployProgress(ctx, plan.stack.Name, 0, 0, false)
		if err != nil && !ownapi.NoHistory(err) {
			return err
		}
		plan.leaderRuns = err == nil
	}
	switch asked := plan.stack.SafeDeploys; {
	case !plan.leaderRuns:
		if asked != nil && *asked {
			fmt.Fprintln(plan.p.Err, "warning: x-safe-deploys takes effect once all nodes run meshswarm 0.5: this "+
				"deploy probes no site, and is not undone if it fails")
		}
	case asked != nil:
		plan.safe = *asked
	case len(plan.history) > 0:
		plan.safe = plan.history[len(plan.history)-1].Safe
	default:
		plan.safe = len(plan.have.services) == 0
	}
	return nil
}

// inHistory reports whether a rollback could need a secret or config.
func (plan *stackPlan) inHistory(k *stackContent, name string) bool {
	return slices.ContainsFunc(plan.history, func(d state.Deploy) bool {
		return slices.ContainsFunc(d.Services, func(s state.DeployedService) bool {
			return slices.Contains(k.NamesIn(&s.Spec), name)
		})
	})
}
