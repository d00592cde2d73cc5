package deploy

import (
	"slices"

	"github.com/meshswarm/meshswarm/state"
)

// A deploy starts a stopped stack. The scheduler does that, but leaves a service alone until the deploy has given it
// its new spec, so that the old version does not run again (sched/stack_order.go).

// Busy returns what the stop of a stack would interrupt, or "".
func Busy(history []*state.Deploy, sw *Swarm) string {
	switch {
	case slices.ContainsFunc(history, (*state.Deploy).Unfinished):
		return "a deploy"
	case sw.hookRuns():
		return "a pre_start hook"
	}
	return ""
}

// Interrupt ends the unfinished deploys of a stack that is being stopped, and leaves its services as they are.
func Interrupt(history []*state.Deploy, sw *Swarm) (ended []*state.Deploy) {
	for _, d := range history {
		if !d.Unfinished() {
			continue
		}
		r := newRun(d, history, sw)
		switch {
		case r.d.Outcome == "":
			r.supersede("superseded by the stop of the stack")
		case r.Failure != nil && !r.Undone:
			r.Failure.NotUndone = "the stack was stopped"
		}
		r.end()
		ended = append(ended, r.d)
	}
	return ended
}

// isDown reports whether a service, which may be nil, has no version that runs: it is new, or its stack is stopped.
func (s *Service) isDown() bool { return s.neverRan() || s.Stopped }
