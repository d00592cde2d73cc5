package sched

import (
	"fmt"
	"iter"
	"slices"

	"github.com/meshswarm/meshswarm/state"
)

// stackOrder decides which services of a stack stop or start first. It only reads, so a new leader continues in the
// same order.
type stackOrder struct {
	b *board
}

// Values that package deploy, which imports this one, stores in state.DeployStep.
const stepUpdate, stepRemove, stepOfService = "update", "remove", "service"

func (st *stackOrder) stackHistory(s *serviceInfo) []*state.Deploy {
	stack := s.service.Spec.Labels[state.LabelStack]
	if stack == "" {
		return nil
	}
	return st.b.view.Deploys(stack)
}

// sibling returns another service of a service's stack, or nil.
func (st *stackOrder) sibling(s *serviceInfo, name string) *serviceInfo {
	found := st.b.view.ServiceByName(name)
	if found == nil || found.Spec.Labels[state.LabelStack] != s.service.Spec.Labels[state.LabelStack] {
		return nil
	}
	if o := st.b.services[found.ID]; o != nil && !o.removed() {
		return o
	}
	return nil
}

// stopAwaits returns a service that has to stop before s, or "". That service may depend on s indirectly, through a
// service that has no tasks.
func (st *stackOrder) stopAwaits(s *serviceInfo) string {
	if !st.mayStillRun(s) {
		return ""
	}
	for _, name := range st.b.view.TaskOrder(s.service).Dependents {
		if o := st.sibling(s, name); o != nil && o.service.IsStopped() && st.mayStillRun(o) {
			return name
		}
	}
	return ""
}

// mayStillRun reports whether a stopped service has a task whose end is to be expected. A one-off command that was
// started after the stop is not told to end.
func (st *stackOrder) mayStillRun(s *serviceInfo) bool {
	for _, p := range s.places {
		for _, t := range p.tasks {
			if state.Terminal(t.Status.State) || (t.OneOff && live(t)) {
				continue
			}
			n := st.b.nodeOfTask(t)
			canReport := n != nil && !st.b.lost(t) && !disconnected(n)
			if live(t) || canReport {
				return true
			}
		}
	}
	return false
}

// startAwaits returns what a starting service waits for, or "".
func (st *stackOrder) startAwaits(s *serviceInfo) string {
	history, name := st.stackHistory(s), s.service.Spec.Name
	for _, d := range history {
		if willChange(d, name) {
			return fmt.Sprint("deploy ", d.Number)
		}
	}
	for _, c := range state.Dependencies(history)[name] {
		if o := st.sibling(s, c.Service); o != nil && !st.meets(o, c) {
			return "service " + c.Service
		}
	}
	return ""
}

// awaitsHealth reports whether a service starts only when one of its dependencies is healthy.
func (st *stackOrder) awaitsHealth(s *serviceInfo) bool {
	after := state.Dependencies(st.stackHistory(s))[s.service.Spec.Name]
	return slices.ContainsFunc(after, func(c state.Condition) bool { return c.Is == state.ConditionHealthy })
}

// willChange reports whether a deploy may still update or remove a service.
func willChange(d *state.Deploy, service string) bool {
	if d.Run == nil || d.Run.Phase != state.PhaseRunning {
		return d.Run != nil && d.Run.Phase == state.PhaseQueued
	}
	return slices.ContainsFunc(d.Run.Steps[d.Run.Next:], func(s state.DeployStep) bool {
		changes := s.Do == stepUpdate || s.Do == stepRemove
		return changes && s.Kind == stepOfService && s.Name == service
	})
}

// meets reports whether the dependency s of a starting stack lets the services that wait for it start.
func (st *stackOrder) meets(s *serviceInfo, c state.Condition) bool {
	if !s.service.Stopped.IsZero() || s.awaitsHooks() {
		return false
	}
	return tasksMeet(s, c, func(*state.Task) bool { return true })
}

// tasksMeet reports whether a task of the dependency s meets a condition. Only the states of the tasks that isKnown
// accepts count. A dependency that gets no further task blocks nothing, and neither does an optional one that fails.
func tasksMeet(s *serviceInfo, c state.Condition, isKnown func(*state.Task) bool) bool {
	var tasks []*state.Task
	for p := range s.places {
		tasks = append(tasks, s.currentTasks(p)...)
	}
	tasks = slices.DeleteFunc(tasks, func(t *state.Task) bool { return !live(t) })

	return len(tasks) == 0 || slices.ContainsFunc(tasks, func(t *state.Task) bool {
		fails := t.Crashes > 0 || (t.NodeID == "" && t.Status.Err != "")
		hasStartedBefore := c.Is == state.ConditionStarted && t.Crashes > 0
		return (c.Optional && fails) || hasStartedBefore || (isKnown(t) && c.IsMetIn(t.Status.State))
	})
}

// siblings yields the other services of a service's stack.
func (st *stackOrder) siblings(s *serviceInfo) iter.Seq[*serviceInfo] {
	return func(yield func(*serviceInfo) bool) {
		stack := s.service.Spec.Labels[state.LabelStack]
		if stack == "" {
			return
		}
		for _, id := range sorted(st.b.services) {
			o := st.b.services[id]
			if o == s || o.removed() || o.service.Spec.Labels[state.LabelStack] != stack {
				continue
			}
			if !yield(o) {
				return
			}
		}
	}
}

// deployInProgress returns the deploy that is changing a service's stack, or nil.
func (st *stackOrder) deployInProgress(s *serviceInfo) *state.Deploy {
	if s.service == nil {
		return nil
	}
	for _, d := range st.b.view.Deploys(s.service.Spec.Labels[state.LabelStack]) {
		if d.Run != nil && (d.Run.Phase == state.PhaseRunning || d.Run.Phase == state.PhaseUndoing) {
			return d
		}
	}
	return nil
}
