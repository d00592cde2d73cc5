package deploy

import (
	"maps"
	"slices"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/siteguard"
)

// A deploy changes its services one after another, but a path has its guards from other services' sites. The leader
// has checked only where the deploy ends. Until then, sites hold the guards that they would lack as options of their
// own. They get the sites of the files when all services have their specs, and again after the last removal.

// GuardChange returns the kind of change that a deploy's actions make in its present phase.
func GuardChange(d *state.Deploy) siteguard.Change {
	if d.Restores != 0 || d.Run.Phase == state.PhaseUndoing {
		return siteguard.Rollback
	}
	return siteguard.Step
}

// Target returns the specs that a planned deploy lists, and the names of the services that it removes.
func Target(d *state.Deploy) (listed []*swarm.ServiceSpec, removed []string) {
	for _, step := range d.Run.Steps {
		if step.Do == Remove && step.Kind == KindService {
			removed = append(removed, step.Name)
		}
	}

	for i := range d.Run.Listed {
		listed = append(listed, &d.Services[i].Spec)
	}
	return listed, removed
}

// holdGuards corrects the actions so that no URL loses a guard by them. planned is the deploy before those actions.
func (r *run) holdGuards(planned *state.Deploy) {
	if len(r.actions) == 0 && !r.settlesSites {
		return
	}

	now := r.sw.sites()
	change := GuardChange(planned)
	after, acted := r.sitesAfterActions(now)
	switch {
	case r.settlesSites:
		after = after.With(r.settledSpecs(after)...)
	case planned.Run.Phase != state.PhaseUndoing:
		listed, removed := Target(r.d)
		target := now.With(listed...).Without(removed...)
		target.Open = siteguard.OpenAfter(now, target, change)
		after = siteguard.Anticipate(now, after, target, change, r.d.Stack)
	}

	if r.Phase == state.PhaseEnded {
		for _, l := range siteguard.Losses(now, after, change) {
			r.note("%s", l.Note())
		}
	}

	isOfStack := func(service string) bool { return after.Services[service].Stack == r.d.Stack }
	r.setSites(now, siteguard.Keep(now, after, change, isOfStack), acted)
}

// mayHoldGuards reports whether the swarm has guards, or gets any from the deploy.
func (r *run) mayHoldGuards() bool {
	isGuarded := func(s state.DeployedService) bool { return hasGuards(&s.Spec) }
	return slices.ContainsFunc(r.d.Services, isGuarded) || r.sw.sites().HasGuards()
}

// sitesAfterActions returns the sites after the actions, and the services that those create or update.
func (r *run) sitesAfterActions(now siteguard.Swarm) (after siteguard.Swarm, acted []string) {
	var specs []*swarm.ServiceSpec
	var removed []string
	for i, a := range r.actions {
		switch {
		case a.Kind != KindService:
		case a.Do == Remove:
			removed = append(removed, a.Name)
		default:
			specs = append(specs, &r.actions[i].Spec)
			acted = append(acted, a.Name)
		}
	}
	return now.With(specs...).Without(removed...), acted
}

// settledSpecs returns the deploy's specs of the services that it has changed, unless they have been changed or rolled
// back since.
func (r *run) settledSpecs(after siteguard.Swarm) (specs []*swarm.ServiceSpec) {
	for i, want := range r.d.Services {
		name := want.Spec.Name
		_, hasSites := after.Services[name]
		if !hasSites || r.change(name) == nil {
			continue
		}

		if r.touched[name] || (!r.changedByHand(name) && !r.sw.Services[name].isRolledBack()) {
			specs = append(specs, &r.d.Services[i].Spec)
		}
	}
	return specs
}

func (s *Service) isRolledBack() bool {
	return s.updateIs(swarm.UpdateStateRollbackStarted, swarm.UpdateStateRollbackPaused,
		swarm.UpdateStateRollbackCompleted)
}

// setSites gives the stack's services their sites in next: in the actions that they have, or else with new ones.
func (r *run) setSites(now, next siteguard.Swarm, acted []string) {
	for i, a := range r.actions {
		if a.Kind == KindService && a.Do != Remove {
			siteguard.SetSites(&r.actions[i].Spec, next.Services[a.Name].Sites)
		}
	}

	for _, s := range r.sw.sorted() {
		name := s.Spec.Name
		wanted, stays := next.Services[name]
		if !stays || slices.Contains(acted, name) || slices.Equal(wanted.Sites, now.Services[name].Sites) {
			continue
		}

		a := Action{Do: SetSites, Spec: s.Spec, Deploy: s.Deploy}
		siteguard.SetSites(&a.Spec, wanted.Sites)
		if r.Phase == state.PhaseRunning && r.change(name) == nil {
			r.recordChange(name, s)
			a.Deploy = r.d.Number
		}
		r.act(a, name)
	}
}

// restoreSites corrects the earlier specs of an undo as those of a rollback, and says which guards stay.
func (r *run) restoreSites(earlier map[string]*swarm.ServiceSpec) {
	now := r.sw.sites()
	original, after := now, now
	for _, c := range r.Changes {
		switch {
		case c.Created:
			original = original.Without(c.Name)
		case c.Before != nil:
			original = original.With(c.Before)
		}

		switch {
		case earlier[c.Name] != nil:
			after = after.With(earlier[c.Name])
		case c.Created && !r.stays(c.Name):
			after = after.Without(c.Name)
		}
	}

	for _, l := range siteguard.Losses(now, original, siteguard.Rollback) {
		if l.Now.Stack == r.d.Stack {
			r.note("%s", l.Note())
		}
	}

	restored := siteguard.Restore(now, original, after, func(service string) bool { return earlier[service] != nil })
	var specs, present []*swarm.ServiceSpec
	for _, name := range slices.Sorted(maps.Keys(earlier)) {
		siteguard.SetSites(earlier[name], restored.Services[name].Sites)
		specs = append(specs, earlier[name])
		if s := r.sw.Services[name]; s != nil { // now lacks the ports of a service without sites
			present = append(present, &s.Spec)
		}
	}

	for _, note := range siteguard.KeepClosed(now.With(present...), restored, specs...) {
		r.note("note: %s", note)
	}
}

// opensOthers reports whether the removal of a service would take a guard from a URL that another stack serves.
func (r *run) opensOthers(service string) bool {
	now := r.sw.sites()
	isOfStack := func(name string) bool { return now.Services[name].Stack == r.d.Stack }
	after := siteguard.Keep(now, now.Without(service), siteguard.Rollback, isOfStack)
	return siteguard.Losses(now, after, siteguard.Rollback) != nil
}

// sites returns the sites of all stacks.
func (sw *Swarm) sites() siteguard.Swarm {
	if sw.Sites == nil {
		return siteguard.Swarm{}
	}
	return sw.Sites()
}

func hasGuards(spec *swarm.ServiceSpec) bool {
	return slices.ContainsFunc(state.SitesOf(spec.Labels), siteguard.IsGuarded)
}
