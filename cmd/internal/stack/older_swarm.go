package stack

import (
	"context"
	"fmt"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/cmd/internal/converge"
	"github.com/meshswarm/meshswarm/internal/deploy"
	"github.com/meshswarm/meshswarm/internal/feature"
	"github.com/meshswarm/meshswarm/internal/ownapi"
	"github.com/meshswarm/meshswarm/raft/state"
)

// This file and older_swarm_view.go serve only swarms with nodes of 0.4, or for a large stack those with nodes of 0.5.

// outcomeTimeout limits the request with a deploy's outcome, which is also sent after Ctrl-C.
const outcomeTimeout = 10 * time.Second

// driver carries out a deploy in the leader's place. It takes the leader's steps, but nothing queues the deploy,
// continues it or undoes it.
type driver struct {
	*stackPlan
	d  *state.Deploy
	sw *deploy.Swarm
	// stale is set once the deploy has used sw, so that the next step needs a new view.
	stale bool
	heard time.Time
	seen  map[taskState]time.Time
	// entry is the deploy's number in the history, or 0. applied is set once the history has been told that all
	// services have their specs.
	entry   int
	applied bool
}

// isTooOldFor reports whether the swarm's leader cannot carry out a deploy.
func (plan *stackPlan) isTooOldFor(request ownapi.DeployRequest) bool {
	switch {
	case plan.supports(feature.LargeDeploys):
		return false
	case plan.supports(feature.LeaderDeploys):
		return deploy.Size(request.Deploy(plan.stack.Name), plan.view()) > deploy.MaxBytes
	}
	return true
}

// drive carries out a deploy through the service API.
func (plan *stackPlan) drive(ctx context.Context, request ownapi.DeployRequest) error {
	if plan.supports(feature.LeaderDeploys) {
		fmt.Fprintf(plan.p.Err, "warning: the stack's specs are too large for the leader to keep until all nodes run "+
			"%s, so this command carries out the deploy: keep it running. A failure is not undone\n",
			feature.LargeDeploys.Release())
	}
	request.Safe, plan.safe = false, false
	dr := &driver{stackPlan: plan, d: request.Deploy(plan.stack.Name), sw: plan.view(), heard: time.Now()}
	dr.d.Number = 1
	dr.seen = map[taskState]time.Time{}
	dr.record(ctx)
	first, err := dr.progress(ctx, 0, false)
	if err == nil {
		err = plan.follow(ctx, first, dr.progress)
	}
	if dr.d.Outcome != "" {
		dr.recordEnd(ctx, ownapi.DeployEnd{Succeeded: dr.d.Outcome == state.DeploySucceeded, Error: dr.d.Error})
	}
	return err
}

// progress is a progressFunc that first makes the deploy's next move.
func (dr *driver) progress(ctx context.Context, from int, services bool) (ownapi.DeployProgress, error) {
	if dr.stale {
		switch err := dr.look(ctx); {
		case converge.Hiccup(err, dr.heard):
			return deploy.Progress(dr.d, nil, from), nil
		case err != nil:
			return ownapi.DeployProgress{}, err
		}
		dr.heard = time.Now()
	}
	result := deploy.Step([]*state.Deploy{dr.d}, dr.sw)
	for _, a := range result.Actions {
		warnings, err := dr.send(ctx, a)
		if err != nil {
			return ownapi.DeployProgress{}, dr.refused(ctx, a, err)
		}
		for _, text := range warnings {
			deploy.Say(result.Deploys[0], state.DeployMessage{Text: text, Note: true})
		}
	}
	if len(result.Deploys) > 0 {
		dr.d = result.Deploys[0]
	}
	if result.NotSafe {
		dr.undoUnavailable = true
	}
	view := dr.sw
	if !dr.stale || len(result.Actions) > 0 || !services {
		view = nil
	}
	dr.stale = true
	if !dr.applied && !dr.d.Applied.IsZero() {
		dr.applied = true
		dr.recordEnd(ctx, ownapi.DeployEnd{Applied: true})
	}
	if f := dr.d.Run.Failure; f != nil && f.Task != "" {
		f.Log = dr.lastLines(ctx, f)
	}
	return deploy.Progress(dr.d, view, from), nil
}

// refused returns the error for an action that has failed. The actions before it stay in effect.
func (dr *driver) refused(ctx context.Context, a deploy.Action, err error) error {
	err = fmt.Errorf("%s %s %s: %w", a.Do, a.Kind, a.Name, err)
	if ctx.Err() == nil {
		dr.recordEnd(ctx, ownapi.DeployEnd{Error: err.Error()})
	}
	return &command.IncompleteError{Err: err, Remaining: dr.partlyDeployed()}
}

func (plan *stackPlan) partlyDeployed() string {
	return "stack " + plan.stack.Name + " is partly deployed, and running the same command again continues from there"
}

func (dr *driver) lastLines(ctx context.Context, f *state.DeployFailure) []string {
	for _, t := range dr.sw.Services[f.Service].Tasks {
		if t.ID == f.Task {
			return converge.LastLines(ctx, dr.node, t.Task)
		}
	}
	return nil
}

// send carries out an action through the API.
func (dr *driver) send(ctx context.Context, a deploy.Action) (warnings []string, err error) {
	switch {
	case a.Kind == stackSecrets.Name:
		return nil, stackSecrets.Remove(ctx, dr.node, a.ID)
	case a.Kind == stackConfigs.Name:
		return nil, stackConfigs.Remove(ctx, dr.node, a.ID)
	case a.Do == deploy.Remove:
		return nil, dr.node.ServiceRemove(ctx, a.ID)
	case a.NoHooks:
		have := swarm.Service{ID: a.ID, Meta: swarm.Meta{Version: swarm.Version{Index: a.Version}}}
		change, err := changeOf(have, &a.Spec)()
		if err != nil {
			return nil, err
		}
		return ownapi.New(dr.node).RestoreService(ctx, a.Name, change, a.Login)
	case a.Do == deploy.Create:
		made, err := dr.node.ServiceCreate(ctx, deploy.CloneSpec(a.Spec),
			swarm.ServiceCreateOptions{EncodedRegistryAuth: a.Login})
		return made.Warnings, err
	}
	done, err := dr.node.ServiceUpdate(ctx, a.ID, swarm.Version{Index: a.Version}, deploy.CloneSpec(a.Spec),
		swarm.ServiceUpdateOptions{EncodedRegistryAuth: a.Login})
	return done.Warnings, err
}

// record adds the deploy to the history, unless it repeats the last one and changes nothing. The deploy does not depend
// on the history, so errors are only warnings.
func (dr *driver) record(ctx context.Context) {
	changes := dr.changesServices()
	last := len(dr.history) - 1
	repeats := last >= 0 && !dr.history[last].Applied.IsZero() &&
		deploy.SameServices(dr.history[last].Services, dr.wanted)
	isRedundant := repeats && !changes && !dr.o.adopt
	if !dr.supports(feature.StackHistory) || isRedundant {
		return
	}
	var err error
	api := ownapi.New(dr.node)
	if last < 0 && changes && len(dr.have.services) > 0 {
		_, err = api.CreateDeploy(ctx, dr.d.Stack, ownapi.DeploySpec{Found: true, Services: deploy.Found(dr.d, dr.sw)})
	}
	if err == nil {
		dr.entry, err = api.CreateDeploy(ctx, dr.d.Stack,
			ownapi.DeploySpec{Services: dr.wanted, Origin: dr.d.Origin, Restores: dr.d.Restores, Record: dr.d.Record})
	}
	if err != nil && ctx.Err() == nil {
		fmt.Fprintln(dr.p.Err, "warning: this deploy will be missing from the stack's history:", err)
	}
}

// recordEnd records how far the deploy has got.
func (dr *driver) recordEnd(ctx context.Context, end ownapi.DeployEnd) {
	if dr.entry == 0 {
		return
	}
	end.Number = dr.entry
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), outcomeTimeout)
	defer cancel()
	if err := ownapi.New(dr.node).EndDeploy(ctx, dr.d.Stack, end); err != nil {
		fmt.Fprintln(dr.p.Err, "warning: the outcome of this deploy will be missing from the stack's history:", err)
	}
}
