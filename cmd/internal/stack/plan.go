package stack

import (
	"context"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"time"

	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/client"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/deploy"
	"github.com/meshswarm/meshswarm/cmd/compose"
	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/cmd/internal/converge"
	"github.com/meshswarm/meshswarm/internal/ctxtime"
)

// The kinds of steps.
const (
	doCreate = deploy.Create
	doUpdate = deploy.Update
	doRemove = deploy.Remove
	doMove   = deploy.Move
	doKeep   = deploy.Keep
)

// planStep is one change of the swarm, or says that an object stays as it is. An empty step stands for the wait for
// pre_start hooks.
type planStep struct {
	do, kind, name string
	why            string // what changes, or the reason
	// path is set for a secret with the files of that project path. Users know only the path, which printFiles names,
	// so the step is not shown.
	path string
	// run is set for the steps that the command makes before it submits the deploy.
	run func(context.Context) error
	// unused is the ID of the secret or config that the step removes.
	unused string
	// change is the step as a request, so that the managers can validate it in advance; nil if that is not needed.
	change func() (api.Change, error)
}

func (s planStep) changes() bool { return s.do != "" && s.do != doKeep }

// object names what the step is about, in an error.
func (s planStep) object() string {
	if s.path != "" {
		return "the files of " + s.path
	}
	return s.kind + " " + s.name
}

// stackPlan has the steps of a deploy, in order. Making a plan changes nothing.
type stackPlan struct {
	p     *command.Program
	node  *client.Client
	o     *Options
	stack *compose.Stack
	have  *stackState

	steps []planStep
	// removed are the services that the plan removes, and whyRemoved the reason.
	removed    []swarm.Service
	whyRemoved string
	stackHistory
	stackDefaults
	// interruptions are the services that stop before their new tasks start.
	interruptions []interruption
	// current has the version of each secret and config that services get: its key is "secret NAME" or "config NAME"
	// with the name in the files, the value is the version's name. ids has the versions' IDs by "secret VERSION",
	// including those of versions that a step has just created.
	current, ids map[string]string
	// renewed has the logins that replace expired ones, by the name of their service.
	renewed map[string]string
	// lostPorts and seen are from the leader's check.
	lostPorts []api.LostPorts
	seen      string
	// knownStats is the result of stats, once that was called.
	knownStats *api.Stats
	// declared has the results of declaredVolumes, by tag.
	declared map[string]imageVolumes
}

func newPlan(p *command.Program, node *client.Client, stack *compose.Stack, o *Options) *stackPlan {
	return &stackPlan{
		p: p, node: node, o: o, stack: stack, renewed: map[string]string{},
		current: map[string]string{}, ids: map[string]string{}, declared: map[string]imageVolumes{},
	}
}

// planStack reads the swarm's state, compares the stack with it, and returns the steps of the deploy.
func planStack(ctx context.Context, p *command.Program, node *client.Client, stack *compose.Stack,
	o *Options) (_ *stackPlan, err error) {
	plan := newPlan(p, node, stack, o)
	api.ReadAhead(ctx, node, planReads(node, stack.Name)...)
	if plan.have, err = readStack(ctx, node, stack.Name); err != nil {
		return nil, err
	}
	maps.DeleteFunc(plan.have.services, func(_ string, s swarm.Service) bool { return isTemporary(s) })
	plan.choosePruned()
	if err := plan.readHistory(ctx); err != nil {
		return nil, err
	}
	plan.decideDefaults()

	api.ReadAhead(ctx, node, append(plan.secretReads(), plan.inspectionReads()...)...)
	plan.readTagsAhead(ctx)
	for _, step := range []func(context.Context) error{plan.checkAdoptions, plan.planNetworks, plan.planContents,
		plan.planVolumes, plan.postponeAddresses, plan.planServices, plan.checkNetworkRoom} {
		if err := step(ctx); err != nil {
			return nil, err
		}
	}
	plan.removeLeftovers()
	return plan, nil
}

// choosePruned finds the services that --prune removes.
func (plan *stackPlan) choosePruned() {
	for _, s := range plan.have.sortedServices() {
		if plan.o.Prune && plan.service(s.Spec.Name) == nil && !plan.isInactive(s.Spec.Name) {
			plan.removed = append(plan.removed, s)
			plan.whyRemoved = "it is not in the files"
		}
	}
}

// statsWait is how long a manager that has just started may take to have statistics.
const statsWait = 5 * time.Second

// stats asks the managers once where tasks have data.
func (plan *stackPlan) stats(ctx context.Context) (api.Stats, error) {
	for began := time.Now(); plan.knownStats == nil; {
		stats, err := api.New(plan.node).Stats(ctx)
		mayBeStarting := api.StatusOf(err) == http.StatusServiceUnavailable && time.Since(began) < statsWait
		if mayBeStarting && ctxtime.Sleep(ctx, converge.Poll) == nil {
			continue
		}
		if err != nil {
			return stats, fmt.Errorf("ask where the tasks have data: %w", err)
		}
		plan.knownStats = &stats
	}
	return *plan.knownStats, nil
}

func (plan *stackPlan) add(s planStep) { plan.steps = append(plan.steps, s) }

// service returns the service with a name in the files, or nil.
func (plan *stackPlan) service(name string) *compose.Service {
	if i := slices.IndexFunc(plan.stack.Services, func(s compose.Service) bool { return s.Spec.Name == name }); i >= 0 {
		return &plan.stack.Services[i]
	}
	return nil
}

// isInactive reports whether the files have a service in a profile that is not enabled.
func (plan *stackPlan) isInactive(name string) bool {
	return slices.Contains(plan.stack.Inactive, name)
}

// stepOf returns the step for a service, or nil.
func (plan *stackPlan) stepOf(service string) *planStep {
	for i, s := range plan.steps {
		if s.kind == "service" && s.name == service {
			return &plan.steps[i]
		}
	}
	return nil
}

func (plan *stackPlan) changesServices() bool {
	return slices.ContainsFunc(plan.steps, func(s planStep) bool { return s.changes() && s.kind == "service" })
}

func (plan *stackPlan) removes(service string) bool {
	return slices.ContainsFunc(plan.removed, func(s swarm.Service) bool { return s.Spec.Name == service })
}
