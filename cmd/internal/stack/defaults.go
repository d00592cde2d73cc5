package stack

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/client"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/deploy"
	"github.com/meshswarm/meshswarm/cmd/compose"
	"github.com/meshswarm/meshswarm/internal/pointer"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/stackdefaults"
)

// This file gives a plan's services the defaults of their stack (state/stackdefaults).

// stackDefaults is what a plan knows of its stack's defaults.
type stackDefaults struct {
	// defaults are those of this deploy, and before those that the stack had. They differ if it adopts today's.
	defaults, before stackdefaults.Stack
	// decided has the defaults that the files leave open, by service.
	decided map[string][]*stackdefaults.Default
	// held has a line for each default that a service does not get yet, with the reason.
	held []string
}

// recordOf returns the record in a stack's history, or nil.
func recordOf(history []state.Deploy) *state.StackRecord {
	if len(history) == 0 {
		return nil
	}
	return history[len(history)-1].Record
}

// askDefaults reads a stack's record, once for each command. The project's paths and notes depend on it before there is
// a plan.
func (o *Options) askDefaults(ctx context.Context, node *client.Client, stack string) error {
	if o.found != nil {
		return nil
	}
	var err error
	if o.level, o.hasOpenMachines, err = api.New(node).LevelAndMachines(ctx); err != nil {
		return err
	}

	services, err := node.ServiceList(ctx, swarm.ServiceListOptions{Filters: ofStack(stack)})
	if err != nil {
		return err
	}
	history, err := api.New(node).Deploys(ctx, stack)
	if err != nil {
		return err
	}
	record := recordOf(history)
	found := stackdefaults.New()
	if slices.ContainsFunc(services, func(s swarm.Service) bool { return !isTemporary(s) }) {
		found = stackdefaults.Existing(record, nil, nil)
	}

	present := presentRecord(history)
	found.Noted = present.Noted
	o.lastInputs = pointer.Value(present.Inputs)
	o.recordedPaths = recordedPaths(history)
	o.found = &found
	return nil
}

func isTemporary(s swarm.Service) bool { return s.Spec.Labels[state.LabelTemporary] != "" }

// hasDefault reports whether the stack has a default, or is adopting it. askDefaults has to come first.
func (o *Options) hasDefault(d *stackdefaults.Default) bool {
	return o.adopt || o.found.Has(d)
}

// decideDefaults finds out which defaults the stack has.
func (plan *stackPlan) decideDefaults() {
	deployed, files := map[string]*swarm.ServiceSpec{}, map[string]*swarm.ServiceSpec{}
	for name, s := range plan.have.services {
		deployed[name] = &s.Spec
	}
	for i := range plan.stack.Services {
		spec := &plan.stack.Services[i].Spec
		keepRenewal(spec, deployed[spec.Name])
		files[spec.Name] = spec
	}
	plan.before = stackdefaults.New()
	if len(deployed) > 0 {
		plan.before = stackdefaults.Existing(recordOf(plan.history), deployed, files)
	}
	asked := plan.stack.SafeDeploys
	plan.before.OptedOut = asked != nil && !*asked
	plan.before.Safe = !plan.before.OptedOut
	plan.defaults = plan.before
	if plan.o.adopt {
		plan.defaults = plan.before.Adopted()
	}
	plan.safe = plan.defaults.Safe
}

// applyDefaults gives the services the labels that their files leave out.
func (plan *stackPlan) applyDefaults() {
	plan.decided = map[string][]*stackdefaults.Default{}
	for i := range plan.stack.Services {
		spec := &plan.stack.Services[i].Spec
		plan.decided[spec.Name] = plan.defaults.Apply(spec, stackdefaults.OfServices)
	}
}

// holdDefaults lets an existing service keep its present value for each default that would harm its data. Its spec has
// to be complete. A later deploy gives it the default when the reason is gone.
func (plan *stackPlan) holdDefaults(ctx context.Context, s *compose.Service) error {
	have, exists := plan.have.services[s.Spec.Name]
	if !exists {
		return nil
	}
	changed := slices.DeleteFunc(slices.Clone(plan.decided[s.Spec.Name]), func(d *stackdefaults.Default) bool {
		return d.In(s.Spec.Labels) == d.In(have.Spec.Labels)
	})
	wouldRunAgain := plan.wouldRunAgain(s.Spec, have.Spec, changed)
	for _, d := range changed {
		why, err := plan.whyHeld(ctx, d, s, &have.Spec)
		if err != nil {
			return err
		}
		if wouldRunAgain {
			why = "the job would run again; it follows with the job's next change"
		}
		if why == "" {
			continue
		}
		d.Set(s.Spec.Labels, d.In(have.Spec.Labels))
		if d.Matters(&s.Spec) {
			plan.held = append(plan.held,
				fmt.Sprintf("service %s does not get the default %s yet, because %s", s.Spec.Name, d.Name, why))
		}
	}
	return nil
}

// wouldRunAgain reports whether a job would be updated only for some changed defaults.
func (plan *stackPlan) wouldRunAgain(next, have swarm.ServiceSpec, changed []*stackdefaults.Default) bool {
	if !state.ModeOf(next.Mode).Job() || state.Scheduled(&next) || len(changed) == 0 {
		return false
	}
	next.Labels = maps.Clone(next.Labels)
	for _, d := range changed {
		d.Set(next.Labels, d.In(have.Labels))
	}
	have = plan.have.withNames(have)
	return len(deploy.Diff(have, deploy.NextSpec(plan.have.withNames(next), &have, nil))) == 0
}

// whyHeld returns why a default would hide or strand the data of an existing service, with a remedy, or "".
func (plan *stackPlan) whyHeld(ctx context.Context, d *stackdefaults.Default, s *compose.Service,
	have *swarm.ServiceSpec) (string, error) {
	switch {
	case d == stackdefaults.SharedVolumes && state.SharesVolumes(&s.Spec):
		apart, err := plan.hasDataApart(ctx, &s.Spec)
		if apart {
			return fmt.Sprintf("it has volumes on several nodes, so new tasks would wait: bring them together (see "+
				"`meshswarm service explain %s`), or give it the label %s=%s", s.Spec.Name,
				state.LabelVolumePlacement, state.VolumesPerNode), nil
		}
		return "", err
	case d == stackdefaults.ImageVolumes && !plan.replacesTasks(s, have):
		paths, err := plan.droppedPaths(ctx, have)
		if len(paths) > 0 { // with the label, the leader would let a later deploy lose them
			return fmt.Sprintf("its next tasks start without what the running ones have written to %s: save it with "+
				"`%s`", paths[0], api.SaveCommand(s.Spec.Name, paths[0], plan.o.deployer)), nil
		}
		return "", err
	}
	return "", nil
}

// record returns the stack's record after the deploy, or nil if the deploy leaves it as it is.
func (plan *stackPlan) record() *state.StackRecord {
	if plan.restores != nil {
		return plan.restoredRecord()
	}

	record := plan.defaults.StackRecord
	record.Noted = plan.o.noted()
	record.Paths = plan.o.nextPaths()
	record.Inputs = plan.o.nextInputs()
	return &record
}

// commit returns the Git commit that the deploy comes from, or "".
func (plan *stackPlan) commit() string {
	if plan.restores != nil {
		return plan.restores.Commit
	}
	return plan.o.commit
}

// restoredDefaults returns the defaults for the sites that a rollback restores. It has the setting of the last deploy
// in place of x-safe-deploys.
func (plan *stackPlan) restoredDefaults() stackdefaults.Stack {
	deployed := map[string]*swarm.ServiceSpec{}
	for name, s := range plan.have.services {
		deployed[name] = &s.Spec
	}
	stack := stackdefaults.Existing(recordOf(plan.history), deployed, nil)
	stack.Safe = plan.history[len(plan.history)-1].Safe
	stack.OptedOut = !stack.Safe && stack.Has(stackdefaults.SafeDeploys)
	return stack
}
