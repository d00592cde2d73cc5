package worker_test

import (
	"fmt"
	"slices"
	"testing"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/worker/workertest"
	"github.com/meshswarm/meshswarm/state"
)

func named(service string, t state.AssignedTask) state.AssignedTask {
	t.Task.ServiceName = service
	return t
}

// awaitWaiting waits until Worker.Waiting returns these lines.
func (n *node) awaitWaiting(want ...string) {
	n.t.Helper()
	n.poll(func() string {
		if got := n.w.Waiting(); !slices.Equal(got, want) {
			return fmt.Sprintf("waiting: %q, want %q", got, want)
		}
		return ""
	})
}

func TestWaiting(t *testing.T) {
	n := newNode(t)
	runs := named("runs", workertest.NewTask("run"))
	crashed := named("crashed", workertest.NewTask("exit", "3"))
	held := named("held", desired(workertest.NewTask("run"), swarm.TaskStateReady))
	job := named("job", desired(workertest.NewTask("exit", "0"), swarm.TaskStateComplete))
	old := named("old", desired(workertest.NewTask("run"), swarm.TaskStateShutdown))
	n.assign(runs, crashed, held, job, old)
	n.wait(runs.Task.ID, "running started")
	n.wait(job.Task.ID, "complete finished")
	n.awaitWaiting(
		"crashed.1: it has ended, and only a leader replaces it",
		"held.1: the leader has not ordered its start yet")

	n.assign(desired(runs, swarm.TaskStateShutdown), old)
	n.awaitWaiting("all: the leader has stopped this node's tasks, as it does when a node shuts down")
}
