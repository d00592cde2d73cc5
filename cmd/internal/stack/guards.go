package stack

import (
	"context"
	"errors"
	"fmt"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/internal/feature"
	"github.com/meshswarm/meshswarm/internal/ownapi"
	"github.com/meshswarm/meshswarm/internal/siteguard"
	"github.com/meshswarm/meshswarm/raft/state"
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
func (plan *stackPlan) keepGuards(level int) {
	before, after := plan.guardedSites()
	before.Inherits = feature.InheritedGuards.At(level)
	after.Inherits = before.Inherits

	for _, l := range siteguard.Losses(before, after, siteguard.Rollback) {
		fmt.Fprintf(plan.p.Err, "note: %s keeps %s; to remove that, deploy it with the option public\n", l.URL(),
			l.Options())
	}

	isListed := func(name string) bool { return plan.service(name) != nil }
	kept := siteguard.Keep(before, after, siteguard.Rollback, isListed)
	for i := range plan.stack.Services {
		spec := &plan.stack.Services[i].Spec
		siteguard.SetSites(spec, kept.Services[spec.Name].Sites)
	}
}

// warnOfLostGuards names the guards that a deploy removes in a swarm of the last release, whose leader accepts that.
func (plan *stackPlan) warnOfLostGuards(ctx context.Context) error {
	before, after := plan.guardedSites()
	losses := siteguard.Losses(before, after, siteguard.Request)
	if losses == nil {
		return nil
	}

	level, err := ownapi.New(plan.node).Level(ctx)
	if err != nil || feature.InheritedGuards.At(level) {
		return err
	}

	for _, l := range losses {
		plan.p.Warn([]string{fmt.Sprintf("warning: this deploy removes %s from %s; to keep it, add it under x-web",
			l.Options(), l.URL())})
	}
	return nil
}

// listedSites returns ownapi.DryRunRequest.Sites. It is nil if the stack has no sites, and gets none.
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
func (plan *stackPlan) guardErrors(refused []ownapi.Refusal) (errs []error) {
	for _, r := range refused {
		place := ""
		if s := plan.service(r.Service); s != nil {
			place = refusalPlace(s, r)
		}
		errs = append(errs, errors.New(place+r.Message))
	}
	return errs
}
