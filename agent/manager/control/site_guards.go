package control

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/api/apierr"
	"github.com/meshswarm/meshswarm/agent/deploy"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/feature"
	"github.com/meshswarm/meshswarm/state/label"
	"github.com/meshswarm/meshswarm/state/siteguard"
	"github.com/meshswarm/meshswarm/state/sitespec"
)

// This file makes sure that no change takes a guard from a URL, or opens a way to a guarded port, unless its user says
// so. It works on the whole swarm, also for a deployer, because a path has its guards from sites in any service.

// maxGuardRefusals limits the sites and ports that one refusal names.
const maxGuardRefusals = 20

// followGuards refuses the ops of a transaction if they take a guard from a URL, or bypass one. Otherwise it gives
// their services the guarded ports, and adds an update of the swarm's object, which has the open routes. That update
// also makes two changes of sites conflict, each of which may rely on a guard that the other removes.
func (b *Backend) followGuards(v state.View, ops []state.Op) ([]state.Op, error) {
	changed, removed := changedWays(v, ops)
	if len(changed)+len(removed) == 0 {
		return ops, nil
	}

	var specs []*swarm.ServiceSpec
	for _, s := range changed {
		specs = append(specs, &s.Spec)
	}
	before := sitesWith(v, specs)
	after := before.With(specs...).Without(removed...).Remembering(before)

	if !b.isPartOfDeploy {
		after.Open = siteguard.OpenAfter(before, after, b.guardChange)
		// A new guard above another service's path is never refused because of that service's ports.
		opened := siteguard.NewOpenings(before, after, b.guardChange)
		opened = slices.DeleteFunc(opened, func(o siteguard.Opening) bool {
			return !slices.ContainsFunc(changed, func(s *state.Service) bool { return s.Spec.Name == o.Service })
		})
		if err := joinRefusals(b.guardRefusals(before, after, b.guardChange, "", inForce(v, opened))); err != nil {
			return nil, err
		}
	}

	if feature.GuardedPorts.At(v.Level()) {
		guarded := after.GuardedPorts()
		for _, s := range changed {
			s.GuardedPorts = guarded[s.Spec.Name]
		}
	}

	if !before.HasGuards() && len(before.Open) == 0 {
		return ops, nil
	}
	i := slices.IndexFunc(ops, func(op state.Op) bool { return op.Object.Kind() == state.KindCluster })
	if i < 0 {
		i = len(ops)
		ops = append(ops, updateOp(v.Cluster().Clone()))
	}
	ops[i].Object.(*state.Cluster).OpenRoutes = siteguard.OpenAfter(before, after, b.guardChange)
	return ops, nil
}

// sitesWith returns the sites in a view. It includes the services that get these specs even if they have no site yet,
// because their published ports matter.
func sitesWith(v state.View, specs []*swarm.ServiceSpec) siteguard.Swarm {
	var present []*swarm.ServiceSpec
	for _, spec := range specs {
		if s := v.ServiceByName(spec.Name); s != nil && !s.PendingDelete {
			present = append(present, &s.Spec)
		}
	}
	return siteguard.Of(v).With(present...)
}

// changedWays returns the services of ops that change their sites, or the published ports beside them, and the names of
// the services with sites that ops remove.
func changedWays(v state.View, ops []state.Op) (changed []*state.Service, removed []string) {
	for _, op := range ops {
		s, isService := op.Object.(*state.Service)
		if !isService {
			continue
		}

		var had swarm.ServiceSpec
		if old := v.Service(s.ID); old != nil && !old.PendingDelete {
			had = old.Spec
		}
		hadSites := had.Labels[state.LabelWeb] != ""

		switch {
		case s.PendingDelete || op.Action == state.Delete:
			if hadSites {
				removed = append(removed, s.Spec.Name)
			}
		case had.Labels[state.LabelWeb] != s.Spec.Labels[state.LabelWeb]:
			changed = append(changed, s)
		case (hadSites || len(s.GuardedPorts) > 0) && !publishSame(&had, &s.Spec):
			changed = append(changed, s)
		}
	}
	return changed, removed
}

// publishSame reports whether two specs publish the same TCP ports at the same addresses.
func publishSame(a, b *swarm.ServiceSpec) bool {
	isAddress := func(r *label.Row) bool { return r.Key == state.LabelPublish }
	return slices.Equal(state.PublishedTCP(a.EndpointSpec), state.PublishedTCP(b.EndpointSpec)) &&
		maps.Equal(state.Labels.Pick(a.Labels, isAddress), state.Labels.Pick(b.Labels, isAddress)) &&
		state.OwnNetworkOf(&a.TaskTemplate) == state.OwnNetworkOf(&b.TaskTemplate)
}

// inForce drops the published ports from openings while the swarm could not store their remedy.
func inForce(v state.View, openings []siteguard.Opening) []siteguard.Opening {
	if feature.GuardedPorts.At(v.Level()) {
		return openings
	}
	return slices.DeleteFunc(openings, func(o siteguard.Opening) bool { return o.Route == "" })
}

// guardRefusals returns an error for each URL that would lose a guard, and for each of the openings at another site or
// port. deployed is the stack of a deploy, or "".
func (b *Backend) guardRefusals(
	before, after siteguard.Swarm, change siteguard.Change, deployed string, openings []siteguard.Opening,
) (all []refusal) {
	isHidden := func(stack string) bool { return b.scope != nil && !b.scope.HasStack(stack) }
	isRefused := map[string]bool{}
	for _, l := range siteguard.Losses(before, after, change) {
		if slices.ContainsFunc([]string{l.Was.Stack, l.Now.Stack, l.Source().Stack}, isHidden) {
			return []refusal{{err: errOthers}}
		}

		err := l.Err()
		isInFiles := deployed != "" && l.Now.Stack == deployed
		if !isInFiles && slices.Equal(before.Services[l.Now.Service].Sites, after.Services[l.Now.Service].Sites) {
			err = l.ErrOfOther()
		}
		all = append(all, refusal{l.Now.Service, apierr.Invalid("%w", err)})
		isRefused[l.Now.Route()] = true
	}

	for _, o := range openings {
		if isRefused[o.Route] {
			continue
		}

		err := o.Err()
		if change == siteguard.Rollback {
			err = fmt.Errorf("after this rollback, %w. Make that change in the earlier version, and deploy it instead",
				err)
		}
		all = append(all, refusal{o.Service, apierr.Invalid("%w", err)})
	}
	return all[:min(len(all), maxGuardRefusals)]
}

// deployRefusals is guardRefusals for a whole deploy, which gives services the listed specs and removes others. It also
// refuses the old openings of those services. A rollback keeps guards instead, so it is refused only if it cannot.
func (b *Backend) deployRefusals(
	v state.View, stack string, listed []*swarm.ServiceSpec, removed []string, restores bool,
) []refusal {
	now := sitesWith(v, listed)
	target := now.With(listed...).Without(removed...).Remembering(now)

	change := siteguard.Request
	var openings []siteguard.Opening
	if restores {
		change = siteguard.Rollback
		target = siteguard.Keep(now, target, change, func(name string) bool {
			return target.Services[name].Stack == stack
		})
		openings = siteguard.NewOpenings(now, target, change)
	} else {
		target.Open = siteguard.OpenAfter(now, target, change)
		openings = target.Openings()
	}

	// A request can list any name, and must not learn of another stack's sites by that.
	openings = slices.DeleteFunc(openings, func(o siteguard.Opening) bool {
		isListed := slices.ContainsFunc(listed, func(s *swarm.ServiceSpec) bool { return s.Name == o.Service })
		return !isListed || o.Stack != stack
	})
	return b.guardRefusals(now, target, change, stack, inForce(v, openings))
}

// dryRunGuards is deployRefusals for a dry run. v is the whole swarm.
func (b *Backend) dryRunGuards(v state.View, req api.DryRunRequest) (refused []api.Refusal) {
	if b.scope != nil && !b.scope.HasStack(req.Stack) {
		return nil // its changes are refused
	}

	var removed []string
	for _, c := range req.Changes {
		if s := v.Service(c.ID); c.Do == deploy.Remove && s != nil && s.Spec.Labels[state.LabelStack] == req.Stack {
			removed = append(removed, s.Spec.Name)
		}
	}

	for _, r := range b.deployRefusals(v, req.Stack, listedSpecs(v, req), removed, req.Restores) {
		refused = append(refused, r.forAPI())
	}
	return refused
}

// listedSpecs returns the specs with which the services of a dry run end.
func listedSpecs(v state.View, req api.DryRunRequest) (listed []*swarm.ServiceSpec) {
	specs := map[string]swarm.ServiceSpec{}
	for name := range req.Sites {
		specs[name] = swarm.ServiceSpec{}
		if s := v.ServiceByName(name); s != nil {
			specs[name] = s.Spec
		}
	}

	for _, c := range req.Changes {
		var spec swarm.ServiceSpec
		if c.Kind == deploy.KindService && json.Unmarshal(c.Spec, &spec) == nil { // a change reports its own errors
			specs[spec.Name] = spec
		}
	}

	for name, spec := range specs {
		if s := v.ServiceByName(name); s != nil && s.Spec.Labels[state.LabelStack] != req.Stack {
			continue
		}

		labels := map[string]string{}
		maps.Copy(labels, spec.Labels)
		labels[state.LabelStack] = req.Stack
		if sites, isListed := req.Sites[name]; isListed {
			labels[state.LabelWeb] = sites
		}
		spec.Annotations = swarm.Annotations{Name: name, Labels: labels}
		listed = append(listed, &spec)
	}
	return listed
}

// checkStepGuards refuses the actions of one step of a deploy if, together, they take a guard from a URL. The deploy
// avoids that, unless another stack has changed its sites meanwhile.
func (b *Backend) checkStepGuards(before, after state.View, d *state.Deploy) error {
	change := deploy.GuardChange(d)
	refusals := b.For(d.Run.Scope).guardRefusals(siteguard.Of(before), siteguard.Of(after), change, d.Stack, nil)
	if len(refusals) == 0 {
		return nil
	}
	return errors.New(refusals[0].err.Error())
}

// keepGuards gives the previous spec of a service the guards that a rollback would take from any URL. It returns the
// URLs with their guards, such as "auth at example.org", and notes about the ways to its ports that stay closed.
func (b *Backend) keepGuards(whole state.View, previous *swarm.ServiceSpec) (kept, notes []string) {
	losses, notes := siteguard.KeepInRollback(sitesWith(whole, []*swarm.ServiceSpec{previous}), previous)
	for _, l := range losses {
		isVisible := b.scope == nil || b.scope.HasStack(l.Now.Stack)
		if isVisible && len(kept) < maxGuardRefusals {
			kept = append(kept, l.Options()+" at "+l.URL())
		}
	}
	return kept, notes[:min(len(notes), maxGuardRefusals)]
}

// leaveGuards returns the ops that leave the guards of a removed service to the other services of its stack. Clients
// remove a stack one service at a time, in any order, so that must not be refused.
func (b *Backend) leaveGuards(v state.View, removed *state.Service) (ops []state.Op) {
	stack := removed.Spec.Labels[state.LabelStack]
	if stack == "" || b.isPartOfDeploy || removed.Sites() == nil {
		return nil
	}

	before := siteguard.Of(v)
	isOfStack := func(name string) bool { return before.Services[name].Stack == stack }
	after := siteguard.Keep(before, before.Without(removed.Spec.Name), siteguard.Request, isOfStack)

	for name, s := range after.Services {
		if !slices.Equal(s.Sites, before.Services[name].Sites) {
			ops = append(ops, specUpdateOp(withSites(v, v.Service(s.ID), s.Sites)))
		}
	}
	return ops
}

// setSites carries out an action that changes only the sites of a service.
func (b *Backend) setSites(a deploy.Action) error {
	return change(b, FindService, a.ID, func(v state.View, old *state.Service) ([]state.Op, error) {
		s := withSites(v, old, state.SitesOf(a.Spec.Labels))
		s.Deploy = a.Deploy
		return []state.Op{specUpdateOp(s)}, checkRoutes(v, s, s.Sites())
	})
}

// withSites returns a service with other sites. That is no update: one in progress goes on, and the previous spec
// stays.
func withSites(v state.View, old *state.Service, sites []sitespec.Site) *state.Service {
	s := old.Clone()
	siteguard.SetSites(&s.Spec, sites)
	s.KeepPorts(old, revisionsOf(v, old))
	return s
}

// allowsByPool returns the new value of s.AllowsByPool. old is nil for a new service.
func (b *Backend) allowsByPool(s, old *state.Service) bool {
	label := s.Spec.Labels[state.LabelWeb]
	if label == "" || b.guardChange == siteguard.Rollback {
		return s.AllowsByPool
	}
	return s.AllowsByPool || old == nil || b.action != nil || label != old.Spec.Labels[state.LabelWeb]
}

// describeGuards adds to each site the guards that apply to it, and returns why sites are open, by their routes.
func describeGuards(v state.View, sites []api.Site) map[string]siteguard.Opening {
	sw := siteguard.Of(v)
	routes := sw.Routes()
	for i, s := range sites {
		sites[i].Guards = routes[s.Route].Access()
	}

	open := map[string]siteguard.Opening{}
	for _, o := range sw.Openings() {
		if o.Route != "" && routes[o.Route].Service == o.Service { // not for a site on standby
			open[o.Route] = o
		}
	}
	return open
}
