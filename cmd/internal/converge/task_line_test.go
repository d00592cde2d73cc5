package converge

import (
	"strings"
	"testing"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
)

func TestLineShowsTheOutputOfAHealthCheck(t *testing.T) {
	const printed = "curl: (7) Failed to connect to localhost port 8000: Connection refused"
	check := ": the health check exited with 1: " + printed + strings.Repeat(" and so on", 20)
	for want, status := range map[string]swarm.TaskStatus{
		"starting  ": {State: swarm.TaskStateStarting, Message: state.NotHealthyYet + check},
		"failed    ": {State: swarm.TaskStateFailed,
			Err: "task: non-zero exit (137): dockerexec: unhealthy container" + check},
	} {
		want += "health check exited with 1: " + printed
		if got := taskLine(swarm.Task{Status: status}); !strings.HasPrefix(got, want) {
			t.Errorf("got %q, want the beginning %q", got, want)
		}
	}
}
