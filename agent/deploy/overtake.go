package deploy

import (
	"slices"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
)

// overtake makes the later steps that have nothing to do with those that wait, so that a deploy takes as long as its
// longest chain of dependencies. Each such step moves in front of the waiting ones. The steps before Next are therefore
// still exactly those that are done, which is all that the scheduler and a leader of another version know.
//
// Only the first step that is not done can fail the deploy. So a service is judged no earlier than in the planned
// order, when the services that it may need without depends_on have been deployed.
func (r *run) overtake() {
	r.Steps = slices.Clone(r.Steps)
	waiting := map[string]bool{}

	for i := r.Next; i < len(r.Steps) && !r.isFull(); i++ {
		step := r.Steps[i]
		if r.isBarrier(step, waiting) {
			return
		}

		if i == r.Next || !r.mayOvertake(step, waiting) {
			waiting[step.Name] = true
			continue
		}

		r.make(step)
		copy(r.Steps[r.Next+1:], r.Steps[r.Next:i])
		r.Steps[r.Next] = step
		r.Next++
		r.Moved = r.sw.Now
		r.dirty = true
	}
}

// isBarrier reports whether a step keeps its place among all others: it waits for hooks, begins a migration that other
// updates have to wait for, or moves routes. waiting has the services of the earlier steps that are not done.
func (r *run) isBarrier(step state.DeployStep, waiting map[string]bool) bool {
	switch step.Do {
	case Create, Keep, Remove:
		return step.Kind != KindService
	case Update:
		_, want := r.wanted(step.Name)
		return len(state.PreStartHooks(&want.Spec)) > 0 && !r.sw.Services[step.Name].neverRan()
	case Gate:
		// After a removal that still waits, it concerns only the services that this removal holds back, too.
		return len(step.After) != 1 || step.After[0].Is != gone || !waiting[step.After[0].Service]
	}
	return true
}

// mayOvertake reports whether a step can be made now, before the steps of the waiting services.
func (r *run) mayOvertake(step state.DeployStep, waiting map[string]bool) bool {
	if step.Do == Gate || step.Do == Remove {
		return false // a service runs until its successor's turn has come
	}

	listed, want := r.wanted(step.Name)
	isWaiting := func(c state.Condition) bool { return waiting[c.Service] }
	if slices.ContainsFunc(listed.After, isWaiting) || slices.ContainsFunc(step.After, isWaiting) {
		return false
	}

	if s := r.sw.Services[step.Name]; r.needsView(step) || (s != nil && s.HookRuns()) {
		return false
	}

	for _, c := range step.After {
		met, f := r.meets(c, step.Name)
		switch {
		case f != nil && c.Optional:
		case f != nil, !met:
			return false
		}
	}

	if step.Do != Keep && r.needsWaiting(NextSpec(want.Spec, nil, step.Sites), waiting) {
		return false
	}
	return r.await(step) // for its notes
}

// needsWaiting reports whether a spec needs the port, files or route of a waiting service, or has hooks that may need
// that service itself.
func (r *run) needsWaiting(next swarm.ServiceSpec, waiting map[string]bool) bool {
	hasHooks := len(state.PreStartHooks(&next)) > 0

	for name := range waiting {
		if s := r.sw.Services[name]; s != nil && InTheWay(&s.Spec, &next) {
			return true
		}

		if !hasHooks {
			continue
		}
		if _, other := r.wanted(name); other != nil && mentions(&next, &other.Spec, r.d.Stack) {
			return true
		}
	}
	return false
}
