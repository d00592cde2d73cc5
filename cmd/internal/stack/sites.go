package stack

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/deploy"
	"github.com/meshswarm/meshswarm/cmd/compose"
	"github.com/meshswarm/meshswarm/cmd/internal/service"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/egress"
	"github.com/meshswarm/meshswarm/state/sitespec"
)

// useSiteVersions replaces the names of the secrets in a service's sites by the names of the versions that have the
// files' content.
func (plan *stackPlan) useSiteVersions(spec *swarm.ServiceSpec) {
	sites := state.SitesOf(spec.Labels)
	for i, site := range sites {
		sites[i] = site.WithSecrets(func(name string) string {
			return cmp.Or(plan.current[stackSecrets.Name+" "+name], name)
		})
	}
	if len(sites) > 0 {
		spec.Labels[state.LabelWeb] = sitespec.FormatSites(sites)
	}
}

// checkSites refuses sites that would not work together after the deploy.
func (plan *stackPlan) checkSites(ctx context.Context) error {
	var specs []swarm.ServiceSpec
	for _, s := range plan.stack.Services {
		specs = append(specs, s.Spec)
	}
	if i, err := service.CheckSites(ctx, plan.node, plan.removed, specs...); err != nil {
		place := refusalPlace(&plan.stack.Services[i], api.NewRefusal(i, err))
		return fmt.Errorf("%sservice %s: %w", place, specs[i].Name, err)
	}
	return nil
}

// refusalPlace returns the position of what was refused, as "compose.yaml:12: ", or "". That is a site's option, or
// else the site, or else the service.
func refusalPlace(s *compose.Service, r api.Refusal) string {
	at := cmp.Or(s.SitesAt[r.Route+" "+r.Option], s.SitesAt[r.Route+" "])
	if at != "" || s.At == "" {
		return at
	}
	return s.At + ": "
}

// loss is something that a deploy takes away, such as a site that was added by hand.
type loss struct {
	what, remedy string
	protection   bool // of a site, or an egress list
}

// losses returns the sites, their protections, the copies, mounts and egress lists that the plan removes.
func (plan *stackPlan) losses() []loss {
	var others []loss
	for _, s := range plan.have.sortedServices() {
		// The managers warn of an update that ends copies, but only when it is made.
		managersWarn := !plan.o.DryRun && !plan.removes(s.Spec.Name)
		if !managersWarn && plan.endsCopies(&s.Spec) {
			others = append(others, loss{what: "the replication of the volumes of service " + s.Spec.Name,
				remedy: "give the service x-copies"})
		}
		for _, name := range plan.unmounted(&s.Spec) {
			what := fmt.Sprintf("the last mount of %s, so service %s no longer sees any files there", name, s.Spec.Name)
			others = append(others, loss{what: what, remedy: "mount that again"})
		}
		if plan.endsEgressList(&s.Spec) {
			others = append(others, loss{what: "the egress list of service " + s.Spec.Name,
				remedy: "give the service x-egress", protection: true})
		}
	}
	return append(siteLosses(plan.sites()), others...)
}

// sites returns the stack's sites before and after the deploy.
func (plan *stackPlan) sites() (before, after []sitespec.Site) {
	for _, s := range plan.have.sortedServices() {
		before = append(before, state.SitesOf(s.Spec.Labels)...)
	}
	for _, s := range plan.wanted {
		after = append(after, state.SitesOf(s.Spec.Labels)...)
	}
	return before, after
}

// unmounted names the data that a service writes to now, and that none mounts afterwards. It leaves out the services
// that the user has taken out of the files.
func (plan *stackPlan) unmounted(have *swarm.ServiceSpec) []string {
	isRolledBack := plan.restores != nil && plan.removes(have.Name)
	if plan.service(have.Name) == nil && !isRolledBack {
		return nil
	}

	var next []*swarm.ServiceSpec
	for i := range plan.wanted {
		next = append(next, &plan.wanted[i].Spec)
	}
	return deploy.Unmounted(have, next...)
}

// endsEgressList reports whether an existing service has an egress list, and stays without one.
func (plan *stackPlan) endsEgressList(have *swarm.ServiceSpec) bool {
	return have.Labels[egress.Label] != "" && slices.ContainsFunc(plan.wanted, func(w state.DeployedService) bool {
		return w.Spec.Name == have.Name && w.Spec.Labels[egress.Label] == ""
	})
}

// endsCopies reports whether the volumes of an existing service are replicated now, and no longer after the deploy.
func (plan *stackPlan) endsCopies(have *swarm.ServiceSpec) bool {
	keepsCopies := func(w state.DeployedService) bool {
		return deploy.HasCopies(&w.Spec) && (w.Spec.Name == have.Name || deploy.SharesData(&w.Spec, have))
	}
	return deploy.HasCopies(have) && !slices.ContainsFunc(plan.wanted, keepsCopies)
}

func siteLosses(before, after []sitespec.Site) (losses []loss) {
	for _, was := range before {
		now := service.SiteFor(was, after)
		l := loss{remedy: fmt.Sprintf("list %s under x-web", was), protection: true}
		switch {
		case was.Standby:
			continue
		case was.Status != 0 && now != nil && now.Port != 0:
			l.what = "the fixed status of " + was.Route()
		case now == nil || now.Path != was.Path:
			l.what = "the site " + was.Route()
			l.protection = false
		case !was.HTTP && now.HTTP:
			l.what = "HTTPS from " + was.Route()
		case was.Rate != "" && now.Rate == "" && now.Port != 0:
			l.what = "the rate limit of " + was.Route()
			l.protection = false // it must not hold up a rollback
		default:
			continue
		}
		losses = append(losses, l)
	}
	return losses
}

// printSites prints the addresses of the stack's sites.
func (plan *stackPlan) printSites(ctx context.Context, w io.Writer) {
	service.PrintSites(ctx, w, plan.node, plan.specsWithSites()...)
}

// specsWithSites returns the specs of the services in the files that have sites.
func (plan *stackPlan) specsWithSites() (specs []swarm.ServiceSpec) {
	for _, s := range plan.wanted[:len(plan.stack.Services)] {
		if s.Spec.Labels[state.LabelWeb] != "" {
			specs = append(specs, s.Spec)
		}
	}
	return specs
}

// showSites shows the addresses of the stack's sites as soon as their tasks serve, while the deploy goes on.
func (f *follower) showSites(ctx context.Context) {
	if f.sitesTried || f.display == nil || f.last.Outcome != "" || !f.changesServices() {
		return
	}

	specs := f.specsWithSites()
	for _, spec := range specs {
		serves := func(s api.ServiceProgress) bool { return s.Name == spec.Name && (s.Serves || s.Ready) }
		if !slices.ContainsFunc(f.last.Services, serves) {
			return
		}
	}

	f.sitesTried = true
	f.sitesShown = service.ShowSites(ctx, f.display, f.node, specs...)
	f.display.Flush()
}
