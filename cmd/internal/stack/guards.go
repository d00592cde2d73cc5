package stack

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/client"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/deploy"
	"github.com/meshswarm/meshswarm/cmd/compose"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/siteguard"
)

// guardedSites returns the stack's sites now, and after the plan.
func (plan *stackPlan) guardedSites() (before, after siteguard.Swarm) {
	var present, listed []*swarm.ServiceSpec
	for _, s := range plan.have.sortedServices() {
		present = append(present, &s.Spec)
	}
	for i := range plan.stack.Services {
		listed = append(listed, &plan.stack.Services[i].Spec)
	}

	var removed []string
	for _, s := range plan.removed {
		removed = append(removed, s.Spec.Name)
	}

	before = before.With(present...)
	return before, before.With(listed...).Without(removed...)
}

// keepGuards gives the services of a rollback the guards that the stack's sites have got since. The leader would keep
// them, too, but the plan and the history should show the specs that will run.
func (plan *stackPlan) keepGuards() {
	before, after := plan.guardedSites()
	for _, l := range siteguard.Losses(before, after, siteguard.Rollback) {
		fmt.Fprintln(plan.p.Err, l.Note())
	}

	isListed := func(name string) bool { return plan.service(name) != nil }
	kept := siteguard.Restore(before, after, after, isListed)
	var specs []*swarm.ServiceSpec
	for i := range plan.stack.Services {
		spec := &plan.stack.Services[i].Spec
		if sites := kept.Services[spec.Name].Sites; !slices.Equal(sites, state.SitesOf(spec.Labels)) {
			siteguard.SetSites(spec, sites)
			plan.recordStayed(spec.Name, "keeps the guards of its sites")
		}
		specs = append(specs, spec)
	}

	present, restored := plan.swarmSites()
	for _, note := range siteguard.KeepClosed(present, restored, specs...) {
		fmt.Fprintln(plan.p.Err, "note: "+note)
	}
}

// swarmSites is guardedSites with the sites of all stacks.
func (plan *stackPlan) swarmSites() (before, after siteguard.Swarm) {
	var others []*swarm.ServiceSpec
	for i, s := range plan.have.all {
		if _, isOfStack := plan.have.services[s.Spec.Name]; !isOfStack {
			others = append(others, &plan.have.all[i].Spec)
		}
	}

	before, after = plan.guardedSites()
	return before.With(others...), after.With(others...)
}

// noteClosedPaths names the paths that inherit a new guard from the deploy, because one may be a webhook.
func (plan *stackPlan) noteClosedPaths() {
	if closed := siteguard.Closings(plan.swarmSites()); closed != nil {
		fmt.Fprintf(plan.p.Err, "note: this deploy closes %s; to keep a path open, give it the option public\n",
			strings.Join(closed, ", "))
	}
}

// addsGuards reports whether the deploy gives a URL a guard that an undo keeps.
func (plan *stackPlan) addsGuards() bool {
	before, after := plan.swarmSites()
	return siteguard.Losses(after, before, siteguard.Rollback) != nil
}

// listedSites returns api.DryRunRequest.Sites. It is nil if the stack has no sites, and gets none.
func (plan *stackPlan) listedSites() map[string]string {
	if before, after := plan.sites(); len(before)+len(after) == 0 {
		return nil
	}

	sites := map[string]string{}
	for _, s := range plan.stack.Services {
		sites[s.Spec.Name] = s.Spec.Labels[state.LabelWeb]
	}
	return sites
}

// guardErrors returns the refusals of sites, each with its place in the files.
func (plan *stackPlan) guardErrors(refused []api.Refusal) (errs []error) {
	for _, r := range refused {
		place := ""
		if s := plan.service(r.Service); s != nil {
			place = refusalPlace(s, r)
		}
		errs = append(errs, errors.New(place+plan.guardMessage(r)))
	}
	return errs
}

// guardMessage returns the message of a refusal. If its service is in the files but not in this deploy, the remedy is
// to deploy it too, and the files may have the right site already.
func (plan *stackPlan) guardMessage(r api.Refusal) string {
	i := slices.IndexFunc(plan.o.leftOut, func(s compose.Service) bool { return s.Spec.Name == r.Service })
	if i < 0 {
		return r.Message
	}

	s := &plan.o.leftOut[i]
	remedy := "add " + s.Key + " to the services that you deploy"
	before, after := plan.swarmSites()
	isRefused := func(l siteguard.Loss) bool { return l.Now.Route() == r.Route }
	if slices.ContainsFunc(siteguard.Losses(before, after.With(&s.Spec), siteguard.Request), isRefused) {
		return r.Message + "; then " + remedy
	}

	cause, _, _ := strings.Cut(r.Message, ": ")
	return cause + ": " + remedy
}

// checkRemoval refuses to remove a stack if a URL of another one would lose a guard. The leader would refuse only the
// service that has the guard, when others are gone.
func checkRemoval(ctx context.Context, node *client.Client, name string) error {
	services, err := node.ServiceList(ctx, swarm.ServiceListOptions{Filters: ofStack(name)})
	if err != nil {
		return err
	}

	request := api.DryRunRequest{Stack: name, Sites: map[string]string{}}
	hasGuards := false
	for _, s := range services {
		request.Changes = append(request.Changes, api.Change{Do: deploy.Remove, Kind: deploy.KindService, ID: s.ID})
		hasGuards = hasGuards || slices.ContainsFunc(state.SitesOf(s.Spec.Labels), siteguard.IsGuarded)
	}
	if !hasGuards {
		return nil
	}

	answer, err := api.New(node).DryRun(ctx, request)
	if err != nil || len(answer.RefusedSites) == 0 {
		return err
	}

	var errs []error
	for _, r := range answer.RefusedSites {
		errs = append(errs, errors.New(r.Message))
	}
	return errors.Join(append(errs, errors.New("nothing was removed"))...)
}
