package control

import (
	"slices"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/api/apierr"
	"github.com/meshswarm/meshswarm/agent/deploy"
	"github.com/meshswarm/meshswarm/state"
)

// This file decides what a manual change, made through the service API, means for the deploys of the service's stack.

// deployOf returns the new value of s.Deploy, the number of the deploy that the service's spec came from. A manual
// update resets it to 0, unless it only scales or restarts the service. old is nil for a new service.
func (b *Backend) deployOf(s, old *state.Service) int {
	work := func(spec swarm.ServiceSpec) swarm.ServiceSpec {
		spec = toServiceSpec(spec)
		spec.Mode.Replicated, spec.TaskTemplate.ForceUpdate = nil, 0
		return spec
	}
	switch {
	case b.action != nil:
		return b.action.Deploy
	case old != nil && old.Deploy != 0 && len(deploy.Diff(work(old.Spec), work(s.Spec))) == 0:
		return old.Deploy
	}
	return 0
}

// checkHookGoesOn refuses an update that would stop a hook of an unfinished deploy halfway. A rollback of the service
// remains the way to stop one.
func (b *Backend) checkHookGoesOn(v state.View, s, old *state.Service) error {
	stack := old.Spec.Labels[state.LabelStack]
	_, dryRun := b.Node.(trialNode) // the deploy that it checks will wait for the hook
	if b.action != nil || dryRun {
		return nil
	}
	if old.PreStart == nil || s.SpecVersion == old.SpecVersion || stack == "" {
		return nil
	}
	if !slices.ContainsFunc(v.Deploys(stack), (*state.Deploy).Unfinished) {
		return nil
	}
	goesOn := s.PreStart != nil && s.PreStart.Task == old.PreStart.Task
	if goesOn || !newTaskView(v).deployService(old).HookRuns() {
		return nil
	}
	return apierr.Conflict("a deploy of stack %s is running the pre_start hook of service %s, which this update would "+
		"stop halfway: try again when it has ended, or use `meshswarm deploy`, which waits for it. To stop the "+
		"hook, run `meshswarm service rollback %[2]s`", stack, old.Spec.Name)
}
