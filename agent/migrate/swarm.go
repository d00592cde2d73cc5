package migrate

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
	"github.com/meshswarm/meshswarm/state/siteguard"
)

// swarmSteps return an update for each object that has an old form.
var swarmSteps = []func(state.View) []state.Op{raiseLevel, finishDeploys, recordProjectBinds, writeClaims}

// Swarm converts the objects in the leader's store. Each gets a batch of its own, so that one which cannot be written
// does not hold back the others. The error names those objects, and the next call tries them again.
func Swarm(ctx context.Context, store *state.Store, propose state.Propose) error {
	var failures []error
	for _, step := range swarmSteps {
		failures = append(failures, runStep(ctx, step, store, propose))
	}
	return errors.Join(failures...)
}

// runStep commits the updates of a step. It repeats the step if a request has changed one of its objects meanwhile.
func runStep(ctx context.Context, step func(state.View) []state.Op, store *state.Store, propose state.Propose) error {
	for {
		var failures []error
		hasConflict := false
		for _, op := range step(store.View()) {
			_, err := propose(ctx, state.Batch{Time: time.Now(), Ops: []state.Op{op}})
			switch {
			case ctx.Err() != nil:
				return context.Cause(ctx)
			case errors.Is(err, state.ErrSequence), errors.Is(err, state.ErrNotFound):
				hasConflict = true
			case err != nil:
				failures = append(failures, fmt.Errorf("%s %s: %w", op.Object.Kind(), op.Object.Key(), err))
			}
		}

		if !hasConflict {
			return errors.Join(failures...)
		}
	}
}

func update(o state.Object) state.Op {
	return state.Op{Action: state.Update, Object: o, Expected: o.Head().Modified}
}

// raiseLevel stores the level that the swarm has with this program. Nodes that are down do not hold it back: they are
// refused if they return with an old program.
func raiseLevel(v state.View) []state.Op {
	if !v.AwaitsMigration() {
		return nil
	}

	cluster := v.Cluster().Clone()
	if cluster.PredatesInheritedGuards() { // in the same change as the level, so that no node ever closes one
		cluster.OpenRoutes = siteguard.Of(v).RoutesToKeepOpen()
	}
	cluster.Level = state.Oldest
	return []state.Op{update(cluster)}
}

// finishDeploys stores the outcome of the deploys that a command has carried out itself, as those of 0.4 did. Their
// entries have no Run, so no leader would ever finish them.
func finishDeploys(v state.View) (ops []state.Op) {
	for _, d := range v.Deploys("") {
		if d.Run == nil && d.Outcome == "" {
			d = d.Clone()
			d.SetOutcome(outcomeOf(v, d))
			ops = append(ops, update(d))
		}
	}
	return ops
}

// outcomeOf returns the outcome that the services of such a deploy show, and its error.
func outcomeOf(v state.View, d *state.Deploy) (state.Outcome, reason.Message) {
	if d.Applied.IsZero() {
		return state.DeployUnfinished, reason.Message{}
	}

	for _, deployed := range d.Services {
		s := v.ServiceByName(deployed.Spec.Name)
		if s != nil && hasFailedIn(d, s.UpdateStatus) {
			cause := s.Reasons.Of(cmp.Or(s.RollbackCause, s.UpdateStatus.Message))
			return state.DeployFailed, reason.Sprintf("service %s: %s", s.Spec.Name, cause)
		}
	}
	return state.DeploySucceeded, reason.Message{}
}

// updateLag is how long after a deploy was applied an update may begin that still belongs to it.
const updateLag = time.Minute

// hasFailedIn reports whether an update began because of a deploy, and was paused or rolled back. u may be nil.
func hasFailedIn(d *state.Deploy, u *swarm.UpdateStatus) bool {
	if u == nil || u.StartedAt == nil {
		return false
	}

	belongsToDeploy := !u.StartedAt.Before(d.CreatedAt) && u.StartedAt.Before(d.Applied.Add(updateLag))
	return belongsToDeploy && u.State != swarm.UpdateStateUpdating && u.State != swarm.UpdateStateCompleted
}
