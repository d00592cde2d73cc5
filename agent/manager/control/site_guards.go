package control

import (
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/api/apierr"
	"github.com/meshswarm/meshswarm/agent/deploy"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/siteguard"
	"github.com/meshswarm/meshswarm/state/sitespec"
)

// This file makes sure that no change takes a guard from a URL, unless its site has the option public. It works on the
// whole swarm, also for a deployer, because a path has its guards from sites in any service.

// maxGuardRefusals limits the sites that one refusal names.
const maxGuardRefusals = 20

// followGuards refuses the ops of a transaction if they take a guard from a URL. Otherwise it adds an update of the
// swarm's object, which has the open routes. That update also makes two changes of sites conflict, each of which may
// rely on a guard that the other removes.
func (b *Backend) followGuards(v state.View, ops []state.Op) ([]state.Op, error) {
	changed, removed := changedSites(v, ops)
	if len(changed)+len(removed) == 0 {
		return ops, nil
	}

	before := siteguard.Of(v)
	after := before.With(changed...).Without(removed...)
	if !before.HasGuards() && len(before.Open) == 0 {
		return ops, nil
	}

	if !b.isPartOfDeploy {
		isRewritten := func(o siteguard.OpenSite) bool {
			return !slices.Contains(before.Services[o.Service].Sites, *o.Site)
		}
		if err := joinRefusals(b.guardRefusals(before, after, b.guardChange, "", isRewritten)); err != nil {
			return nil, err
		}
	}

	i := slices.IndexFunc(ops, func(op state.Op) bool { return op.Object.Kind() == state.KindCluster })
	if i < 0 {
		i = len(ops)
		ops = append(ops, updateOp(v.Cluster().Clone()))
	}
	ops[i].Object.(*state.Cluster).OpenRoutes = siteguard.OpenAfter(before, after, b.guardChange)
	return ops, nil
}

// changedSites returns the specs with which ops change the sites of services, and the services with sites that they
// remove.
func changedSites(v state.View, ops []state.Op) (changed []*swarm.ServiceSpec, removed []string) {
	for _, op := range ops {
		s, isService := op.Object.(*state.Service)
		if !isService {
			continue
		}

		var had string
		if old := v.Service(s.ID); old != nil && !old.PendingDelete {
			had = old.Spec.Labels[state.LabelWeb]
		}

		isRemoved := s.PendingDelete || op.Action == state.Delete
		switch {
		case isRemoved && had != "":
			removed = append(removed, s.Spec.Name)
		case !isRemoved && had != s.Spec.Labels[state.LabelWeb]:
			changed = append(changed, &s.Spec)
		}
	}
	return changed, removed
}

// guardRefusal is why the site of a service cannot be as a change leaves it.
type guardRefusal struct {
	service string
	err     error
}

// guardRefusals returns an error for each URL that would lose a guard. A request is also refused for each site from
// before the upgrade that stays open, if isRewritten selects it. deployed is the stack of a deploy, or "".
func (b *Backend) guardRefusals(
	before, after siteguard.Swarm, change siteguard.Change, deployed string, isRewritten func(siteguard.OpenSite) bool,
) (all []guardRefusal) {
	isHidden := func(stack string) bool { return b.scope != nil && !b.scope.HasStack(stack) }
	for _, l := range siteguard.Losses(before, after, change) {
		if slices.ContainsFunc([]string{l.Was.Stack, l.Now.Stack, l.Source().Stack}, isHidden) {
			return []guardRefusal{{err: errOthers}}
		}

		err := l.Err()
		isInFiles := deployed != "" && l.Now.Stack == deployed
		if !isInFiles && slices.Equal(before.Services[l.Now.Service].Sites, after.Services[l.Now.Service].Sites) {
			err = l.ErrOfOther()
		}
		all = append(all, guardRefusal{l.Now.Service, apierr.Invalid("%w", err)})
	}

	if change == siteguard.Request {
		after.Open = siteguard.OpenAfter(before, after, change)
		for _, o := range after.OpenSites() {
			if isRewritten(o) {
				all = append(all, guardRefusal{o.Service, apierr.Invalid("%w", o.Err())})
			}
		}
	}
	return all[:min(len(all), maxGuardRefusals)]
}

// joinRefusals returns an error with a line for each refusal, and the class of the first. It is nil without any.
func joinRefusals(all []guardRefusal) error {
	if len(all) == 0 {
		return nil
	}

	err := all[0].err
	for _, r := range all[1:] {
		err = fmt.Errorf("%w\n%s", err, r.err.Error())
	}
	return err
}

// deployRefusals is guardRefusals for a whole deploy of the listed services, after which the sites are target. A
// rollback keeps guards instead, so it is refused only if it cannot.
func (b *Backend) deployRefusals(
	now, target siteguard.Swarm, stack string, listed []string, restores bool,
) []guardRefusal {
	change := siteguard.Request
	if restores {
		change = siteguard.Rollback
		target = siteguard.Keep(now, target, change, func(name string) bool {
			return target.Services[name].Stack == stack
		})
	}

	// A request can list any name, and must not learn of another stack's sites by that.
	isListed := func(o siteguard.OpenSite) bool { return o.Stack == stack && slices.Contains(listed, o.Service) }
	return b.guardRefusals(now, target, change, stack, isListed)
}

// checkDeployGuards refuses a planned deploy that would end without a guard, before it changes anything.
func (b *Backend) checkDeployGuards(planned *state.Deploy) error {
	_, whole, err := b.wholeView()
	if err != nil {
		return err
	}

	var listed []string
	for _, l := range planned.Run.Listed {
		listed = append(listed, l.Name)
	}

	now := siteguard.Of(whole)
	target := deploy.SitesAfter(planned, now)
	return joinRefusals(b.deployRefusals(now, target, planned.Stack, listed, planned.Restores != 0))
}

// dryRunGuards is checkDeployGuards for a dry run. v is the whole swarm.
func (b *Backend) dryRunGuards(v state.View, req api.DryRunRequest) (refused []api.Refusal) {
	if req.Sites == nil { // the deploy is checked when it is submitted
		return nil
	}

	isOfStack := func(s *state.Service) bool { return s.Spec.Labels[state.LabelStack] == req.Stack }
	if b.scope != nil && !b.scope.HasStack(req.Stack) {
		return nil // its changes are refused
	}

	var specs []*swarm.ServiceSpec
	for name, sites := range req.Sites {
		if s := v.ServiceByName(name); s == nil || isOfStack(s) {
			labels := map[string]string{state.LabelStack: req.Stack, state.LabelWeb: sites}
			specs = append(specs, &swarm.ServiceSpec{Annotations: swarm.Annotations{Name: name, Labels: labels}})
		}
	}

	var removed []string
	for _, c := range req.Changes {
		if s := v.Service(c.ID); c.Do == deploy.Remove && s != nil && isOfStack(s) {
			removed = append(removed, s.Spec.Name)
		}
	}

	now := siteguard.Of(v)
	target := now.With(specs...).Without(removed...)
	for _, r := range b.deployRefusals(now, target, req.Stack, slices.Collect(maps.Keys(req.Sites)), req.Restores) {
		refusal := api.NewRefusal(0, r.err)
		refusal.Service = r.service
		refused = append(refused, refusal)
	}
	return refused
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
// URLs with their guards, such as "auth at example.org".
func (b *Backend) keepGuards(whole state.View, previous *swarm.ServiceSpec) (kept []string) {
	for _, l := range siteguard.KeepInRollback(siteguard.Of(whole), previous) {
		isVisible := b.scope == nil || b.scope.HasStack(l.Now.Stack)
		if isVisible && len(kept) < maxGuardRefusals {
			kept = append(kept, l.Options()+" at "+l.URL())
		}
	}
	return kept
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
func describeGuards(v state.View, sites []api.Site) map[string]siteguard.OpenSite {
	sw := siteguard.Of(v)
	routes := sw.Routes()
	for i, s := range sites {
		sites[i].Guards = routes[s.Route].Access()
	}

	open := map[string]siteguard.OpenSite{}
	for _, o := range sw.OpenSites() {
		open[o.Route()] = o
	}
	return open
}
