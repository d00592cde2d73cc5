package deploy

import (
	"slices"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/internal/pointer"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/siteguard"
	"github.com/meshswarm/meshswarm/state/sitespec"
)

// whyNotUndone returns why a failed deploy is left as it is, or "".
func (r *run) whyNotUndone() string {
	_, failed := r.wanted(r.Failure.Service)
	action := pointer.Value(pointer.Value(failed).Spec.UpdateConfig).FailureAction
	switch {
	case len(r.Changes) == 0:
		return "it has changed no service"
	case r.d.Restores != 0:
		return "it is a rollback"
	case !r.d.Safe:
		return "the stack does not have `x-safe-deploys: true`"
	case action == swarm.UpdateFailureActionPause, action == swarm.UpdateFailureActionContinue:
		return "service " + r.Failure.Service + " has `failure_action: " + action + "`"
	case !r.hasWayBack(pointer.Value(r.change(r.Failure.Service))):
		return "there is no earlier version to return to"
	}
	return ""
}

// hasWayBack reports whether a service had a version that worked: with its whole stack, or at least by itself.
func (r *run) hasWayBack(c state.ServiceChange) bool {
	return c.Ran || slices.ContainsFunc(r.history, Worked)
}

func (r *run) hasRestored() bool {
	return slices.ContainsFunc(r.Changes, func(c state.ServiceChange) bool { return c.Restored })
}

func (r *run) canRestore(c state.ServiceChange) bool { return c.Restored || !r.stays(c.Name) }

// undo gives the services that the deploy has changed their earlier specs, as far as that is safe.
func (r *run) undo() {
	if !r.hasRestored() && r.sw.hookRuns() {
		r.wait("the pre_start hooks to end")
		return
	}
	r.findStaying()
	displaced := r.displaced()
	if !slices.ContainsFunc(r.Changes, r.canRestore) && len(displaced) == 0 {
		r.Failure.NotUndone = "none of its changes can be taken back safely"
		r.end()
		return
	}
	earlier := r.earlierSpecs()
	for i, c := range r.Changes {
		if spec := earlier[c.Name]; spec != nil { // a later pass no longer sees all the guards
			r.Changes[i].Before = spec
		}
	}
	// A service that gives up a port or a route is restored before the service that gets it back.
	var removals, updates, gains []*state.ServiceChange
	for i := range slices.Backward(r.Changes) {
		c := &r.Changes[i]
		switch {
		case c.Restored || r.stays(c.Name):
		case c.Created:
			removals = append(removals, c)
		case c.Removed || r.inAnothersWay(c.Name, earlier[c.Name]):
			gains = append(gains, c)
		default:
			updates = append(updates, c)
		}
	}
	if r.releaseRoutes(gains, earlier) {
		return
	}
	for _, c := range slices.Concat(removals, updates, gains) {
		if r.isFull() {
			return
		}
		if c.Removed && !c.Created && r.sharesWithStopping(c) {
			r.wait("the tasks of the new services to stop")
			return
		}
		r.restore(c, earlier[c.Name])
	}
	for _, s := range displaced {
		if r.isFull() {
			return
		}
		r.restoreFiles(s)
	}
	r.noteBoundEdits()
	r.Undone = true
	r.enter(state.PhaseSettling)
}

// findStaying adds the services to Stayed whose changes cannot be taken back.
func (r *run) findStaying() {
	for _, c := range r.Changes {
		switch {
		case c.Restored, c.Created && c.Removed:
		case r.changedByHand(c.Name):
			r.stay(c.Name, byHand)
		case !c.Created && c.Before == nil:
			r.stay(c.Name, "the deploy that changed it has not kept its earlier spec")
		case !c.Created && !r.hasWayBack(c):
			r.stay(c.Name, "its earlier version did not work")
		case c.Created && (len(r.guardedFromOthers(r.sw.Services[c.Name])) > 0 || r.opensOthers(c.Name)):
			r.stay(c.Name, "without its site, another service would let in the clients that it keeps out")
		case !c.Removed:
			if why := r.whyItStays(c, r.sw.Services[c.Name]); why != "" {
				r.stay(c.Name, why)
			}
		}
	}
	for _, c := range r.Changes {
		wouldReturn := c.Removed && c.Before != nil && !c.Restored
		if !wouldReturn {
			continue
		}
		for _, other := range slices.Clone(r.Stayed) {
			s := r.sw.Services[other.Name]
			if s != nil && InTheWay(&s.Spec, c.Before) {
				r.stay(c.Name, "service "+other.Name+" has its port, volume or site, so it stays removed")
			}
		}
	}
}

// earlierSpecs returns the specs that the services get back, by name.
func (r *run) earlierSpecs() map[string]*swarm.ServiceSpec {
	earlier := map[string]*swarm.ServiceSpec{}
	for _, c := range r.Changes {
		if c.Before == nil || c.Restored || r.stays(c.Name) {
			continue
		}
		spec := CloneSpec(*c.Before)
		if s := r.sw.Services[c.Name]; s != nil {
			spec.TaskTemplate.ForceUpdate = s.Spec.TaskTemplate.ForceUpdate
			if _, want := r.wanted(c.Name); want != nil && pointer.Value(want.Spec.Mode.Replicated).Replicas == nil {
				spec.Mode = s.Spec.Mode // it may have been scaled since
			}

			kept := r.keepInUndo(&spec, &s.Spec)
			if len(kept) > 0 {
				r.noteProtected(c.Name)
			}
			for _, what := range append(kept, leftMounts(&spec, &s.Spec)...) {
				r.note("note: service %s %s", c.Name, what)
			}
		}
		earlier[c.Name] = &spec
	}

	r.keepGuards(earlier)
	for _, c := range r.Changes {
		if spec := earlier[c.Name]; spec != nil && hasMoreGuards(spec, c.Before) {
			r.note("note: service %s keeps the present guards of its sites", c.Name)
			r.noteProtected(c.Name)
		}
	}

	r.restoreSites(earlier)
	return earlier
}

// hasMoreGuards reports whether keepGuards has given a spec a site that it did not have in that form.
func hasMoreGuards(spec, before *swarm.ServiceSpec) bool {
	had := state.SitesOf(before.Labels)
	isNew := func(s sitespec.Site) bool { return !slices.Contains(had, s) }
	return slices.ContainsFunc(state.SitesOf(spec.Labels), isNew)
}

// noteProtected records for the history that a restored service keeps a protection, if the swarm can store that.
func (r *run) noteProtected(service string) {
	if r.d.Level != 0 && !slices.Contains(r.Protected, service) {
		r.Protected = append(r.Protected, service)
		r.dirty = true
	}
}

// keepInUndo is keepProtections, which includes the replicated volumes that the failed deploy has added. Those that it
// has put in the place of others go, because the earlier ones have the data.
func (r *run) keepInUndo(spec, present *swarm.ServiceSpec) (reasons []string) {
	if HasCopies(present) {
		var added []string
		for _, d := range state.DataOf(present, nil) {
			_, isReplaced := mountAt(spec, d.Target)
			hasMoved := slices.Contains(state.LocalVolumes(spec.TaskTemplate.ContainerSpec), d.Volume)
			if d.Volume != "" && d.IsOwn() && !isReplaced && !hasMoved {
				added = append(added, d.Target)
			}
		}
		reasons = keepData(spec, present, added)
	}
	return append(reasons, r.sw.keepProtections(spec, present)...)
}

// leftMounts names the data that a failed deploy has added, and that the earlier spec lacks.
func leftMounts(spec, present *swarm.ServiceSpec) (notes []string) {
	for _, name := range Unmounted(present, spec) {
		notes = append(notes, "no longer mounts "+name+", which keeps whatever was written there")
	}
	return notes
}

// inAnothersWay reports whether another service has a port or route that a spec needs.
func (r *run) inAnothersWay(name string, spec *swarm.ServiceSpec) bool {
	for _, c := range r.Changes {
		if s := r.sw.Services[c.Name]; s != nil && c.Name != name && InTheWay(&s.Spec, spec) {
			return true
		}
	}
	return false
}

// releaseRoutes puts the routes on standby that services have to get back from each other, since otherwise neither
// service could be restored first. It reports whether it has released any.
func (r *run) releaseRoutes(gains []*state.ServiceChange, earlier map[string]*swarm.ServiceSpec) bool {
	for _, c := range gains {
		s := r.sw.Services[c.Name]
		if s == nil {
			continue
		}
		sites := state.SitesOf(s.Spec.Labels)
		for i, site := range sites {
			sites[i].Standby = site.Standby || slices.ContainsFunc(gains, func(o *state.ServiceChange) bool {
				return o != c && serves(state.SitesOf(earlier[o.Name].Labels), site)
			})
		}
		if !slices.Equal(sites, state.SitesOf(s.Spec.Labels)) {
			spec := s.Spec
			siteguard.SetSites(&spec, sites)
			r.act(Action{Do: Update, Spec: spec, NoHooks: true, Deploy: c.Deploy}, c.Name)
		}
	}
	return len(r.actions) > 0
}

// sharesWithStopping reports whether a removed service with data has to wait before it is created again, because the
// new services that may have used its files are still stopping.
func (r *run) sharesWithStopping(c *state.ServiceChange) bool {
	if len(state.WritableMounts(&c.Before.TaskTemplate)) == 0 {
		return false
	}
	return slices.ContainsFunc(r.Changes, func(o state.ServiceChange) bool {
		return o.Created && (r.touched[o.Name] || r.sw.Stopping[o.Name])
	})
}

// restore takes back one change. spec is nil for a service that the deploy has created.
func (r *run) restore(c *state.ServiceChange, spec *swarm.ServiceSpec) {
	s := r.sw.Services[c.Name]
	c.Restored = true
	c.At = r.sw.Now
	r.dirty = true
	if c.Created {
		if s != nil {
			r.say(state.DeployMessage{Text: "Undoing: removing service " + c.Name})
			r.act(Action{Do: Remove}, c.Name)
		}
		return
	}
	a := Action{Do: Create, Spec: *spec, Login: c.BeforeLogin, NoHooks: true, Deploy: c.BeforeDeploy}
	if s != nil {
		a.Do = Update
	}
	r.say(state.DeployMessage{Text: "Undoing: restoring service " + c.Name})
	r.act(a, c.Name)
}

// settle ends an undone deploy when the restored services have converged, or have failed, too.
func (r *run) settle() {
	for _, c := range r.Changes {
		s := r.sw.Services[c.Name]
		if !c.Restored || s == nil {
			continue
		}
		switch v := r.judge(s); {
		case v.failure != nil:
			r.note("warning: the earlier version does not work either: %s", v.failure.summary)
		case !v.ready:
			r.wait("the earlier version to run")
			return
		}
	}
	r.end()
}
