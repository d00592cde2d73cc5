package control

import (
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/state"
)

// A full history keeps the way back of a deploy that may still be undone.
func TestDispensable(t *testing.T) {
	history := []*state.Deploy{
		{Number: 1, Outcome: state.DeploySucceeded},
		{Number: 2, Outcome: state.DeployFailed},
		{Number: 3, Outcome: state.DeploySuperseded},
		{Number: 4, Run: &state.DeployRun{Phase: state.PhaseRunning, Previous: 2}},
		{Number: 5, Run: &state.DeployRun{Phase: state.PhaseQueued}},
	}
	history[3].Run.Began, history[3].Applied = time.Now(), time.Now()
	if got := dispensable(history); got != history[2] {
		t.Errorf("got %+v, want deploy 3", got)
	}
}
