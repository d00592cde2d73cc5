package stack

import (
	"cmp"
	"context"

	"github.com/docker/docker/api/types/swarm"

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

// printSites prints the addresses of the stack's sites.
func (plan *stackPlan) printSites(ctx context.Context) {
	var specs []swarm.ServiceSpec
	for _, s := range plan.stack.Services {
		specs = append(specs, s.Spec)
	}
	service.PrintSites(ctx, plan.p.Out, plan.node, specs...)
}
