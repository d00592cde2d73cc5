package sleep

import (
	"slices"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/cron"
	"github.com/meshswarm/meshswarm/state/feature"
)

// maxCrashes is how many tasks of a service crash in a row before its clients stop waiting.
const maxCrashes = 3

// progress is how far a service is with its start.
type progress int

const (
	starting progress = iota
	started           // it serves, or will get no task
	failed
)

// whileWaking lets in the clients of each service whose start has an outcome. After a failure they get the usual
// errors, and the stack stays awake, so that they cause no further starts.
func (st *stack) whileWaking() {
	after := state.Dependencies(st.view.Deploys(st.name))
	progresses := map[string]progress{}
	for _, s := range st.services {
		progresses[s.Spec.Name] = st.progress(s)
	}

	var ready, pending []*state.Service
	for _, s := range st.services {
		if s.Sleep.Phase != state.SleepWaking {
			continue
		}

		waits, lacksDependency := false, false
		for _, name := range st.awaitedBy(s, after) {
			p, exists := progresses[name]
			waits = waits || (exists && p == starting)
			lacksDependency = lacksDependency || (p == failed && s.Starting && len(after[s.Spec.Name]) > 0)
		}

		switch {
		case lacksDependency, st.isOverdue(s):
			st.change(s, st.release)
		case waits:
			pending = append(pending, s)
		default:
			ready = append(ready, s)
		}
	}

	if len(ready) > 0 && st.holdCalls(ready, pending, after) {
		for _, s := range ready {
			st.change(s, st.release)
		}
	}
}

// holdCalls makes the connections of the ready services wait for the pending ones, and reports whether all nodes do so
// already. Before that, a client that is let in at one node might have its task refused at another.
//
// Only a ready service waits, and never for one that depends on it. So starts, hooks and the health checks that end a
// start do not wait for each other.
func (st *stack) holdCalls(ready, pending []*state.Service, after map[string][]state.Condition) (isInForce bool) {
	if !feature.WaitingSiblings.At(st.view.Level()) {
		return true
	}

	isInForce = true
	for _, callee := range pending {
		needs := withDependencies(callee.Spec.Name, after)
		var callers []string
		for _, s := range ready {
			if !slices.Contains(needs, s.Spec.Name) {
				callers = append(callers, s.ID)
			}
		}
		isListed := func(id string) bool { return slices.Contains(callee.Sleep.Callers, id) }
		unlisted := slices.DeleteFunc(slices.Clone(callers), isListed)

		switch {
		case len(unlisted) > 0:
			st.change(callee, func(s *state.Service) { s.Sleep.Callers = append(s.Sleep.Callers, unlisted...) })
			isInForce = false
		case len(callers) > 0 && st.usage.Applied < callee.Modified:
			st.checkAt(st.now.Add(closingPoll))
			isInForce = false
		}
	}
	return isInForce
}

// awaitedBy returns the names of the services for which a service's clients wait: itself and all that it depends on.
// Nodes of the last release make no task wait for its own stack. While the swarm has some, the clients of a service
// that depends_on does not mention wait for the whole stack instead.
func (st *stack) awaitedBy(s *state.Service, after map[string][]state.Condition) []string {
	names := withDependencies(s.Spec.Name, after)
	if feature.WaitingSiblings.At(st.view.Level()) || len(names) > 1 {
		return names
	}

	for _, conditions := range after {
		if slices.ContainsFunc(conditions, func(c state.Condition) bool { return c.Service == s.Spec.Name }) {
			return names
		}
	}
	for _, other := range st.services {
		names = append(names, other.Spec.Name)
	}
	return names
}

// withDependencies returns a service's name, and those of all that it depends on, directly or not.
func withDependencies(service string, after map[string][]state.Condition) []string {
	names := []string{service}
	for i := 0; i < len(names); i++ {
		for _, c := range after[names[i]] {
			if !slices.Contains(names, c.Service) {
				names = append(names, c.Service)
			}
		}
	}
	return names
}

func (st *stack) progress(s *state.Service) progress {
	switch hooks := s.PreStart; {
	case hooks != nil && (hooks.Failed || hooks.Blocked != ""):
		return failed
	case hooks != nil, !s.Stopped.IsZero():
		return starting
	case state.Scheduled(&s.Spec):
		return started
	}

	tasks := currentTasks(st.view.TasksByService(s.ID))
	result := started
	if r := s.Spec.Mode.Replicated; len(tasks) == 0 && r != nil && r.Replicas != nil && *r.Replicas > 0 {
		result = starting // it has joined the stack during the stop
	}
	for _, t := range tasks {
		isResumed := t.Stopped && t.Status.State != swarm.TaskStateComplete
		isDone := t.DesiredState == swarm.TaskStateComplete && t.Status.State == swarm.TaskStateComplete
		// A task that has just ended still should run, until the scheduler decides whether it gets a successor.
		isOutstanding := t.ShouldRun() && !isDone

		switch {
		case t.ShouldRun() && t.Status.State == swarm.TaskStateRunning:
			return started
		case t.ShouldRun() && t.Crashes >= maxCrashes:
			result = failed
		case result != failed && (isOutstanding || isResumed):
			result = starting
		}
	}
	return result
}

// release ends a service's phase waking. A scheduled job gets the run that was due when its stack woke up, however long
// the start has taken.
func (st *stack) release(s *state.Service) {
	hasItsSchedule := state.Scheduled(&s.Spec) && s.Runs.Schedule == s.Spec.Labels[state.LabelSchedule]
	hasSlept := !s.Sleep.Woken.IsZero()
	if hasItsSchedule && hasSlept && s.Stopped.IsZero() && !st.view.Cluster().IsOnHold() {
		job, _ := cron.JobOf(s.Spec.Labels)
		const sure = true
		runs, due := job.Advance(s.Runs, s.Sleep.Woken, sure)
		s.Runs = runs
		if !due.IsZero() {
			s.StartRun(due, st.now)
		}
	}

	s.Sleep.Callers = nil
	st.enter(s, "")
}
