package stack

import (
	"context"
	"encoding/json"
	"errors"
	"slices"
	"strings"

	"github.com/docker/docker/api/types/network"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/cmd/compose"
	"github.com/meshswarm/meshswarm/cmd/internal/converge"
	"github.com/meshswarm/meshswarm/state/reason"
)

// maxCheck is the maximum size of a check's request, in bytes. It is the manager's limit.
const maxCheck = 4 << 20

// check returns all reasons to refuse a plan, each with its place in the files. It changes nothing.
func (plan *stackPlan) check(ctx context.Context) error {
	refused, err := plan.askLeader(ctx)
	if err != nil {
		return err
	}

	if site := plan.checkSites(ctx); site != nil {
		isSame := func(err error) bool { return err.Error() == site.Error() }
		refused = append([]error{site}, slices.DeleteFunc(refused, isSame)...)
	}
	if len(refused) == 0 {
		return nil
	}
	return errors.Join(append(refused, errors.New("nothing was changed"))...)
}

// askLeader has the leader try all of the plan's steps, and returns its refusals.
func (plan *stackPlan) askLeader(ctx context.Context) (refused []error, _ error) {
	request := api.DryRunRequest{
		Stack: plan.stack.Name, Sites: plan.listedSites(), Restores: plan.restores != nil, Seen: plan.p.Seen,
		Inactive: plan.stack.Inactive, Partial: plan.o.chosen != nil, ShareData: plan.o.shareData,
	}
	for _, s := range plan.stack.Services {
		request.Listed = append(request.Listed, s.Spec.Name)
	}

	var steps []planStep
	for _, s := range plan.steps {
		if s.change == nil {
			continue
		}

		change, err := s.change()
		if err != nil {
			return nil, err
		}
		change.Do, change.Kind = s.do, s.kind
		steps = append(steps, s)
		request.Changes = append(request.Changes, change)
	}

	mayBeRefused := len(steps) > 0 || request.Sites != nil || plan.o.hasOpenMachines
	if !mayBeRefused && plan.p.OnChecked == nil {
		return nil, nil
	}

	body, err := json.Marshal(request)
	if err != nil {
		return nil, err
	}
	if len(body) > maxCheck {
		plan.dryRunNote("the stack is too large for the managers to check it before it is deployed")
		return nil, converge.CheckLeader(ctx, plan.node) // which checks it at the submission
	}

	answer, err := api.New(plan.node).DryRun(ctx, request)
	if err != nil {
		return nil, err
	}
	if answer.Seen == "" {
		return nil, errOldLeader
	}

	plan.lostPorts, plan.seen = answer.LostPorts, answer.Seen
	if plan.p.OnChecked != nil {
		plan.p.OnChecked(answer.Seen)
	}
	return plan.refusalErrors(steps, answer), nil
}

// errOldLeader refuses a leader of 0.7, which would let a deploy harm data.
var errOldLeader = errors.New("the swarm's leader runs an older meshswarm, which cannot check this change: run " +
	"`meshswarm upgrade` first")

// refusalErrors returns everything that the leader has refused, each with its place in the files. It omits what only
// follows from another refusal, such as a service whose network was refused.
func (plan *stackPlan) refusalErrors(steps []planStep, answer api.DryRunResponse) []error {
	refused := answer.Refused
	missing := map[string]bool{}
	for _, r := range refused {
		missing[steps[r.Change].kind+" "+steps[r.Change].name] = true
	}
	var errs []error
	for _, r := range refused {
		step, place := steps[r.Change], ""
		if s := plan.service(step.name); s != nil && step.kind == "service" {
			if slices.ContainsFunc(references(&s.Spec), func(what string) bool { return missing[what] }) {
				continue
			}
			place = refusalPlace(s, r)
		}
		if r.Reason().Code == reason.NetworkExists {
			r.Message += " in the node's engine; if Compose runs this project there, stop that with `docker compose " +
				"down`, without --volumes"
		}
		text := strings.TrimPrefix(r.Message, step.kind+" "+step.name+": ")
		errs = append(errs, errors.New(place+step.object()+": "+text))
	}

	for _, r := range answer.RefusedData {
		errs = append(errs, errors.New(plan.placeOf(r.Service)+r.Message))
	}
	if len(answer.RefusedData) > 0 && plan.restores != nil {
		errs = append(errs, errors.New("if the remedy needs an edit, deploy the earlier files instead"))
	}
	return slices.Concat(errs, plan.guardErrors(answer.RefusedSites), plan.portErrors(), plan.renameHints(refused))
}

// placeOf is at for the service with a name, which the files may lack.
func (plan *stackPlan) placeOf(service string) string {
	if s := plan.service(service); s != nil {
		return at(s)
	}
	return ""
}

// references lists the networks, secrets and configs of a service: kind and name.
func references(s *swarm.ServiceSpec) []string {
	var out []string
	for _, n := range s.TaskTemplate.Networks {
		out = append(out, "network "+n.Target)
	}
	if c := s.TaskTemplate.ContainerSpec; c != nil {
		for _, r := range c.Secrets {
			out = append(out, "secret "+r.SecretName)
		}
		for _, r := range c.Configs {
			out = append(out, "config "+r.ConfigName)
		}
	}
	return out
}

// changeTo is a request to create an object with this spec.
func changeTo(spec any) func() (api.Change, error) {
	return func() (api.Change, error) {
		text, err := json.Marshal(spec)
		return api.Change{Spec: text}, err
	}
}

// changeOf is a request to change an existing service to this spec, or to remove it if the spec is nil.
func changeOf(have swarm.Service, spec any) func() (api.Change, error) {
	return func() (api.Change, error) {
		c, err := changeTo(spec)()
		c.ID, c.Version = have.ID, have.Version.Index
		return c, err
	}
}

func networkRequest(n compose.Network) network.CreateRequest {
	return network.CreateRequest{Name: n.Name, CreateOptions: n.Options}
}

// withoutContent omits the data that a manager does not need to validate a secret or config.
func withoutContent(spec swarm.SecretSpec) swarm.SecretSpec {
	if spec.Templating == nil {
		spec.Data = nil
	}
	return spec
}
