package state

// LabelStackState is on the services of a stopped stack in the API's answers, because Docker's types have no field for
// Service.Stopped. It is never stored, and is ignored in a spec that a client sends.
const LabelStackState = "meshswarm.stack.state"

// The values of LabelStackState.
const (
	StackStopped = "stopped"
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
	}
	return StackStopped
}
