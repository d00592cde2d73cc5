package stack

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/cmd/compose"
	"github.com/meshswarm/meshswarm/cmd/internal/service"
	"github.com/meshswarm/meshswarm/raft/state"
)

// useSiteVersions is useVersions for the secrets of a service's sites.
func (plan *stackPlan) useSiteVersions(spec *swarm.ServiceSpec) {
	sites := state.SitesOf(spec.Labels)
	for i, site := range sites {
		sites[i] = site.WithSecrets(func(name string) string {
			return cmp.Or(plan.current[stackSecrets.Name+" "+name], name)
		})
	}
	if len(sites) > 0 {
		spec.Labels[state.LabelWeb] = state.FormatSites(sites)
	}
}

// warnOfLostSites says which sites and passwords the deploy removes, such as those that were added by hand.
func (plan *stackPlan) warnOfLostSites() {
	var before, after []state.Site
	for _, s := range plan.stack.Services {
		after = append(after, state.SitesOf(s.Spec.Labels)...)
	}
	for _, s := range plan.have.sortedServices() {
		named := func(w compose.Service) bool { return w.Spec.Name == s.Spec.Name }
		sites := state.SitesOf(s.Spec.Labels)
		if before = append(before, sites...); !plan.o.Prune && !slices.ContainsFunc(plan.stack.Services, named) {
			after = append(after, sites...)
		}
	}
	plan.p.Warn(siteLosses(before, after))
}

func siteLosses(before, after []state.Site) (losses []string) {
	for _, was := range before {
		var now *state.Site // what gets its requests
		for i, s := range after {
			if s.Host == was.Host && strings.HasPrefix(was.Path+"/", s.Path+"/") &&
				(now == nil || len(s.Path) > len(now.Path)) {
				now = &after[i]
			}
		}
		var what string
		switch {
		case now != nil && was.Auth != "" && now.Auth == "" && now.Redirect == "":
			what = "the password of " + was.Route() + ", which is then open to all"
		case now == nil || now.Path != was.Path:
			what = "the site " + was.Route()
		default:
			continue
		}
		losses = append(losses, fmt.Sprintf("this deploy removes %s; to keep it, list %s under x-web", what, was))
	}
	return losses
}

// printSites prints the addresses of the stack's sites.
func (plan *stackPlan) printSites(ctx context.Context) {
	var specs []swarm.ServiceSpec
	for _, s := range plan.stack.Services {
		specs = append(specs, s.Spec)
	}
	service.PrintSites(ctx, plan.p.Out, plan.node, specs...)
}
