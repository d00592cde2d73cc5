package deploy

import (
	"cmp"
	"fmt"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/internal/pointer"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

// The values of state.Condition.Is. The first three are Compose's.
const (
	Started   = state.ConditionStarted
	Healthy   = state.ConditionHealthy
	Completed = state.ConditionCompleted
	// HooksPassed means that no pre_start hook holds the service's spec back.
	HooksPassed = "hooks_passed"
	converged   = "converged"
	// gone means that no task of the removed service runs, except on nodes that are down.
	gone = "gone"
)

// healthWait is how long a service that gets only one try waits for a dependency to become healthy, although its
// condition is only Started.
const healthWait = time.Minute

// placementPatience is how long a dependency may be without a node before the deploy says why.
const placementPatience = 10 * time.Second

// await reports whether the conditions of a step are met. It fails the deploy if one never will be.
func (r *run) await(step state.DeployStep) bool {
	if step.Delay > 0 && r.sw.Now.Sub(r.Moved) < step.Delay {
		r.wait("the requests in progress to end")
		return false
	}
	var blocked *failure
	for _, c := range step.After {
		met, f := r.meets(c, step.Name)
		switch {
		case f != nil && c.Optional:
			r.note("note: service %s continues without %s, which it does not require: %s", step.Name, c.Service,
				f.summary)
		case f != nil && c.Is == HooksPassed && f.Task == "":
			blocked = cmp.Or(blocked, f) // the cause may be the hook of a later service
		case f != nil:
			if step.Kind == KindService {
				f.summary = reason.Sprintf("service %s is not deployed, because it depends on %s: %s", step.Name,
					c.Service, f.summary)
			}
			r.fail(f)
			return false
		case !met:
			r.wait(describeWait(c, step.Name) + r.outageOf(c.Service))
			return false
		}
	}
	if blocked != nil {
		r.fail(blocked)
	}
	return blocked == nil
}

// outageOf returns the end of a message about waiting for a service, if the service's site is down.
func (r *run) outageOf(service string) string {
	s := r.sw.Services[service]
	if s == nil || s.downSite() == "" {
		return ""
	}
	if text := r.outage(s, r.judge(s)); text != "" {
		return "; " + text
	}
	return ""
}

func describeWait(c state.Condition, dependent string) string {
	switch c.Is {
	case HooksPassed:
		return "the pre_start hooks of service " + c.Service
	case converged:
		return "service " + c.Service + ", before its sites move"
	case gone:
		return "the tasks of service " + c.Service + " to stop"
	}
	goal := map[string]string{Started: "start", Healthy: "be healthy", Completed: "complete"}[c.Is]
	return fmt.Sprintf("service %s to %s, on which %s depends", c.Service, goal, dependent)
}

// meets reports whether a condition of a step for the service dependent is met, or why it never will be. Started and
// Healthy require one running task, which has passed its health check if there is one.
func (r *run) meets(c state.Condition, dependent string) (bool, *failure) {
	s := r.sw.Services[c.Service]
	switch {
	case c.Is == gone:
		return !r.sw.Stopping[c.Service], nil
	case s == nil:
		return false, &failure{summary: reason.Sprintf("service %s has been removed", c.Service)}
	case c.Is == HooksPassed:
		return r.hooksPassed(s)
	}
	v := r.judge(s)
	for _, t := range s.Tasks {
		if t.wanted() && t.unplaceable() && r.sw.Now.Sub(t.Since) > placementPatience {
			r.note("note: service %s: %s", c.Service, t.Status.Err)
		}
	}
	switch c.Is {
	case converged:
		return v.ready, v.failure
	case Completed:
		return v.hasCompleted(), v.failure
	}
	if state.ModeOf(s.Spec.Mode).Job() {
		return v.ready, v.failure
	}
	if v.ready || v.running > 0 {
		return true, nil
	}
	if c.Is == Started && r.startSuffices(dependent, v.starting) {
		return true, nil
	}
	return false, v.failure
}

// hooksPassed reports whether a service meets the condition HooksPassed, or why it never will.
func (r *run) hooksPassed(s *Service) (bool, *failure) {
	if s.awaitsHook() {
		if why, isHeldUp := hookState(s); isHeldUp {
			r.note("note: %s.%s: %s", s.Spec.Name, state.PreStartName, why)
		}
		return false, nil
	}
	f := r.judge(s).failure
	if f == nil {
		return true, nil
	}
	ownUpdateFailed := r.change(s.Spec.Name) != nil && updateFailure(s) != nil
	if f.ofHook() || ownUpdateFailed {
		return false, f
	}
	return true, nil
}

// startSuffices reports whether a new service may go ahead although its dependency is not healthy yet, because the
// dependency's health check may need the service. since is when the dependency's task started.
func (r *run) startSuffices(service string, since time.Time) bool {
	if r.sw.Services[service] != nil || since.IsZero() {
		return false
	}
	_, want := r.wanted(service)
	oneTry := pointer.Value(want.Spec.TaskTemplate.RestartPolicy).Condition == swarm.RestartPolicyConditionNone ||
		len(state.PreStartHooks(&want.Spec)) > 0
	return !oneTry || r.sw.Now.Sub(since) > healthWait
}
