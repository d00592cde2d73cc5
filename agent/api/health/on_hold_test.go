package health

import (
	"strings"
	"testing"

	"github.com/docker/docker/api/types/swarm"
)

func TestFailureOnHoldNamesTheHold(t *testing.T) {
	for state, isNamed := range map[swarm.TaskState]bool{swarm.TaskStateFailed: true, swarm.TaskStatePending: false} {
		found := []Problem{{Severity: Error, Kind: KindService, ID: "web", Code: CodeTasksMissing, Text: "runs 0 of 1"}}
		tasks := map[string][]*swarm.Task{"web": {{Status: swarm.TaskStatus{State: state}}}}

		p := withHold(found, tasks)[0]
		if p.Severity != Error || strings.Contains(p.Text, "reaches nothing outside") != isNamed {
			t.Errorf("with a task that is %s, status has %+v, want an error that names the hold: %t", state, p, isNamed)
		}
	}
}
