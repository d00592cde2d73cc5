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
	"github.com/meshswarm/meshswarm/internal/pointer"
	"github.com/meshswarm/meshswarm/state"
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

// checkRenamed refuses a new service that would start without the data in the unnamed volumes of one with the same
// image that is no longer in the files.
func (plan *stackPlan) checkRenamed(ctx context.Context, s *compose.Service) error {
	if _, exists := plan.have.services[s.Spec.Name]; exists || plan.o.chosen != nil {
		return nil
	}

	givenUp := state.ReplacedVolumes(s.Spec.Labels)
	for _, old := range plan.have.sortedServices() {
		isInFiles := plan.service(old.Spec.Name) != nil || plan.isInactive(old.Spec.Name)
		if isInFiles || repositoryOf(&old.Spec) != repositoryOf(&s.Spec) {
			continue
		}
		kept, err := plan.keptWithData(ctx, &compose.Service{Spec: old.Spec})
		if err != nil {
			return err
		}
		for _, p := range kept {
			isMounted := slices.Contains(state.LocalVolumes(s.Spec.TaskTemplate.ContainerSpec), p.Volume)
			isGivenUp := slices.Contains(givenUp, p.Path)
			if p.Slot > 1 || p.KindFor(&old.Spec) == state.DataCache || isMounted || isGivenUp {
				continue
			}

			return fmt.Errorf("%sservice %s would start without the files that %s has in %s: %s; to start empty, give "+
				"it the label %s=%s under deploy.labels\nnothing was changed", at(s), s.Spec.Name, old.Spec.Name,
				p.Path, p.KeptRemedy(), state.LabelReplaceVolume, strings.Join(append(givenUp, p.Path), ","))
		}
	}
	return nil
}

// checkLeftOver names the services that the files no longer have, and that stay. Their data is protected like that of
// another stack, because a renamed database would otherwise run twice on the same files.
func (plan *stackPlan) checkLeftOver(context.Context) error {
	if plan.o.chosen != nil {
		return nil
	}

	for _, old := range plan.have.sortedServices() {
		name := old.Spec.Name
		if plan.service(name) != nil || plan.removes(name) {
			continue
		}

		if err := plan.checkSuccessors(&old.Spec); err != nil {
			return fmt.Errorf("%w. If both are meant to write there, deploy once with --share-data\n"+
				"nothing was changed", err)
		}
		if !plan.isInactive(name) {
			plan.note("service %s is not in the files, and stays: --prune removes it", name)
		}
	}
	return nil
}

// checkSuccessors refuses a new service that would run beside a service which is left over, on the same data. A service
// of an inactive profile is still in the files, so only another one with its image counts as its successor.
func (plan *stackPlan) checkSuccessors(old *swarm.ServiceSpec) error {
	if plan.o.shareData || !mayRun(old) {
		return nil
	}

	for i := range plan.stack.Services {
		s := &plan.stack.Services[i]
		isNew := plan.have.services[s.Spec.Name].ID == ""

		switch {
		case !isNew || !mayRun(&s.Spec) || !deploy.SharesData(&s.Spec, old):
		case !plan.isInactive(old.Name):
			return fmt.Errorf("%sservice %s would write to the same volume as %s, which is no longer in the files: if "+
				"you have renamed it, deploy with --prune", at(s), s.Spec.Name, old.Name)
		case repositoryOf(&s.Spec) == repositoryOf(old):
			return fmt.Errorf("%sservice %s would write to the same volume as %s, whose profile is not enabled: "+
				"remove that with `meshswarm service rm %[3]s`", at(s), s.Spec.Name, old.Name)
		}
	}
	return nil
}

// mayRun reports whether a service keeps a task running.
func mayRun(spec *swarm.ServiceSpec) bool {
	replicas := pointer.Value(spec.Mode.Replicated).Replicas
	isScaledDown := replicas != nil && *replicas == 0
	return !isScaledDown && !state.ModeOf(spec.Mode).Job()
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
		if stack == "" || s == nil || repositoryOf(&s.Spec) != repositoryOf(&old.Spec) {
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

// repositoryOf returns the name of a service's image, without its tag and digest.
func repositoryOf(spec *swarm.ServiceSpec) string {
	name, _, _ := strings.Cut(spec.Labels[compose.LabelImage], "@")
	if colon := strings.LastIndexByte(name, ':'); colon > strings.LastIndexByte(name, '/') {
		return name[:colon]
	}
	return name
}
