package worker_test

import (
	"context"
	"sync/atomic"
	"testing"

	"github.com/meshswarm/meshswarm/agent/worker/workertest"
	"github.com/meshswarm/meshswarm/state"
)

func TestPostgresIsAwaited(t *testing.T) {
	var isStarting atomic.Bool
	isStarting.Store(true)
	n, listen := listening(t)
	listen("0.0.0.0:5432")
	n.postgresIsStarting = func(context.Context, state.AssignedTask, uint16) bool { return isStarting.Load() }
	n.start()

	withImage := func(image string) state.AssignedTask {
		at := withSite("", &state.Readiness{Published: []uint16{5432}})
		at.Spec.ContainerSpec.Image = image
		return at
	}
	postgres, other := withImage(workertest.PostgresImage), withImage(workertest.Image)
	n.assign(postgres, other)
	n.wait(other.Task.ID, "running started")
	n.wait(postgres.Task.ID, "starting does not accept clients on port 5432 yet: PostgreSQL is starting up")

	isStarting.Store(false)
	n.wait(postgres.Task.ID, "running started")
}
