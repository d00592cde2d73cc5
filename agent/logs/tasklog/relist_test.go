package tasklog

import (
	"context"
	"testing"
	"time"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/internal/testing/bubbletest"
	"github.com/meshswarm/meshswarm/state"
)

// Containers are seldom listed while they agree with their tasks' statuses.
func TestRelist(t *testing.T) {
	for name, c := range map[string]struct {
		task      swarm.TaskState
		container container.ContainerState
		every     time.Duration
	}{
		"running":         {swarm.TaskStateRunning, container.StateRunning, relistEvery},
		"stopped":         {swarm.TaskStateShutdown, container.StateExited, relistEvery},
		"not started yet": {swarm.TaskStateStarting, container.StateCreated, maxInterval},
	} {
		t.Run(name, func(t *testing.T) {
			bubbletest.Test(t, func(t *testing.T) {
				n := newNode(t)
				n.run(state.Task{ID: "old"}).State = container.StateExited
				n.run(state.Task{ID: "new"}).State = c.container
				n.statuses["new"] = swarm.TaskStatus{State: c.task}

				ctx, cancel := context.WithTimeout(t.Context(), 2*relistEvery)
				defer cancel()
				_ = n.start(0).Run(ctx)

				if want := int(2 * relistEvery / c.every); n.lists != want {
					t.Errorf("the containers are listed %d times, want %d", n.lists, want)
				}
			})
		})
	}
}
