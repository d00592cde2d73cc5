package state

import "time"

// LabelStackState is on the services of a stopped stack in the API's answers, because Docker's types have no field for
// Service.Stopped. It is never stored, and is ignored in a spec that a client sends.
const LabelStackState = "meshswarm.stack.state"

// The values of LabelStackState.
const (
	StackStopped = "stopped"
	// StackAsleep: the stack is stopped until it is needed (sleep.go).
	StackAsleep = "asleep"
	// StackStarting: the stack has been started, and the service waits for its turn.
	StackStarting = "starting"
)

// StackState returns the service's LabelStackState, or "" if its stack is not stopped.
func (s *Service) StackState() string {
	switch {
	case s.Stopped.IsZero():
		return ""
	case s.Starting:
		return StackStarting
	case s.Sleep.Phase == SleepAsleep:
		return StackAsleep
	}
	return StackStopped
}

// IsStopped reports whether the service is to have no tasks, because its stack is stopped or asleep.
func (s *Service) IsStopped() bool { return !s.Stopped.IsZero() && !s.Starting }

// Stop makes a service one of a stopped stack, which no client wakes.
func (s *Service) Stop(now time.Time) {
	s.Stopped, s.Starting, s.Rebalance, s.Sleep = now, false, nil, Sleep{}
}

// Start starts a service that IsStopped. Its clients wait until it serves. cause is as in Sleep.Cause.
func (s *Service) Start(now time.Time, cause string) {
	if s.StackState() == StackAsleep {
		s.Sleep.Woken, s.Sleep.Cause = now, cause
	}
	s.Sleep.Phase, s.Sleep.Since = SleepWaking, now
	s.Starting = true
}

// PathLostInStop returns a path at which a task of the service has files that a stop would lose, because they are in
// an unnamed volume that ends with the task. It returns "" if there is none.
func (v View) PathLostInStop(s *Service) string {
	keepsAll := KeepsUnnamed(s.Spec.Labels) && s.Spec.Labels[LabelUnnamedGeneration] != ""
	if keepsAll || s.Mode().Job() {
		return ""
	}

	for _, t := range v.TasksByService(s.ID) {
		n := v.Node(t.NodeID)
		if n == nil || t.Hook || !t.ShouldRun() {
			continue
		}
		for _, p := range n.Paths {
			if p.Kind == PathDropped && p.Service == s.Spec.Name {
				return p.Path
			}
		}
	}
	return ""
}
