package control

import (
	"slices"
	"time"

	"github.com/meshswarm/meshswarm/agent/deploy"
	"github.com/meshswarm/meshswarm/state"
)

// agenda returns the histories of the stacks that may need a step, now or later, while the store stays as it is. It
// leaves out a stack that is stopped or asleep after its deploy, because nothing in it can fail.
func agenda(v state.View, now time.Time) [][]*state.Deploy {
	mayFail := func(s *state.Service) bool { return s.Stopped.IsZero() }

	return slices.DeleteFunc(histories(v), func(history []*state.Deploy) bool {
		unfinished, watched := deploy.NeedsStep(history, now)
		if unfinished {
			return false
		}
		return !watched || !slices.ContainsFunc(v.ServicesByStack(history[0].Stack), mayFail)
	})
}
