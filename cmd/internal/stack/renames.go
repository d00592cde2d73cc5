package stack

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/deploy"
	"github.com/meshswarm/meshswarm/cmd/compose"
	"github.com/meshswarm/meshswarm/state/reason"
)

// This file has the hints for a service or a project that may have been renamed.

// renameHints returns what to do about the services whose sites or ports the managers have refused to give to others.
func (plan *stackPlan) renameHints(refused []api.Refusal) (hints []error) {
	if plan.restores != nil || plan.o.chosen != nil {
		return nil
	}
	var stacks []string
	for _, old := range plan.have.all {
		name, stack := old.Spec.Name, old.Spec.Labels[compose.LabelStack]
		isInTheWay := slices.ContainsFunc(refused, func(r api.Refusal) bool {
			return r.Reason() == reason.Reason{Code: reason.TakenByService, ID: name}
		})
		switch {
		case !isInTheWay:
		case plan.isInactive(name):
			hints = append(hints, fmt.Errorf("service %s is in a profile that is not enabled: remove it with "+
				"`meshswarm service rm %[1]s`", name))
		case stack == plan.stack.Name && plan.service(name) == nil && !plan.removes(name):
			hints = append(hints, fmt.Errorf("service %s is no longer in the files: with --prune, the deploy removes "+
				"it, %s", name, plan.describeTakeover(&old.Spec)))
		case len(plan.have.services) == 0 && plan.isOwnElsewhere(name, stack) && !slices.Contains(stacks, stack):
			stacks = append(stacks, stack)
			hints = append(hints, fmt.Errorf("if this project is already deployed as stack %s, and only its name or "+
				"directory has changed, run `meshswarm deploy %[1]s`, which keeps its data", stack))
		}
	}
	return hints
}

// isOwnElsewhere reports whether a service of another stack has the key of one in the files.
func (plan *stackPlan) isOwnElsewhere(service, stack string) bool {
	key, inStack := strings.CutPrefix(service, stack+"_")
	return stack != "" && inStack && plan.stack.Service(key) != nil
}

// describeTakeover says whether a service can keep serving until those in the files have taken over.
func (plan *stackPlan) describeTakeover(old *swarm.ServiceSpec) string {
	for _, s := range plan.stack.Services {
		s.Spec.Labels = nil // without its sites, which can be handed over
		if plan.have.services[s.Spec.Name].ID == "" && deploy.InTheWay(old, &s.Spec) {
			return "before " + s.Spec.Name + " starts with its port or volume: requests fail meanwhile"
		}
	}
	return "and moves its sites without downtime"
}

// noteLeftOver names the services that keep running although the deploy does not list them.
func (plan *stackPlan) noteLeftOver() {
	if plan.o.chosen != nil {
		return
	}

	for _, old := range plan.have.sortedServices() {
		switch name := old.Spec.Name; {
		case plan.service(name) != nil || plan.removes(name):
		case plan.isInactive(name):
			plan.note("service %s stays, although its profile is not enabled: `meshswarm service rm %[1]s` removes "+
				"it", name)
		default:
			plan.note("service %s is not in the files, and stays: --prune removes it", name)
		}
	}
}

// warnOfTwin warns if a new stack, which is named after its directory, has the same services as another one.
func (plan *stackPlan) warnOfTwin(context.Context) error {
	if plan.o.files == nil || !plan.o.files.NamedByDir || len(plan.have.services) > 0 {
		return nil
	}
	matches := map[string]int{}
	for _, old := range plan.have.all {
		stack := old.Spec.Labels[compose.LabelStack]
		s := plan.stack.Service(strings.TrimPrefix(old.Spec.Name, stack+"_"))
		if stack == "" || s == nil || deploy.Repository(&s.Spec) != deploy.Repository(&old.Spec) {
			continue
		}
		matches[stack]++
		if matches[stack] == len(plan.stack.Services) {
			fmt.Fprintf(plan.p.Err, "warning: %s is a new stack, with empty volumes. Stack %s has the same services: "+
				"if you have only renamed its directory, run `meshswarm deploy %[2]s` instead\n",
				plan.stack.Name, stack)
		}
	}
	return nil
}
