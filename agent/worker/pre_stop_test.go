package worker_test

import (
	"testing"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/worker/workertest"
	"github.com/meshswarm/meshswarm/state"
)

// TestFailedPreStop: the failure is reported, and keeps a task neither from ending nor from being removed.
func TestFailedPreStop(t *testing.T) {
	n, stopped, removed := newNode(t), workertest.NewTask("run"), workertest.NewTask("run")
	stopped.Spec.ContainerSpec.Labels = map[string]string{state.LabelPreStop: "false"}
	removed.Spec.ContainerSpec.Labels = stopped.Spec.ContainerSpec.Labels
	n.assign(stopped, removed)
	n.wait(stopped.Task.ID, "running started")
	n.wait(removed.Task.ID, "running started")
	n.assign(desired(stopped, swarm.TaskStateShutdown))
	n.wait(stopped.Task.ID, "shutdown shutdown: pre_stop failed")
	ctl, err := n.engine.Executor().Controller(removed)
	if err != nil {
		t.Fatal(err)
	}
	n.poll(func() string {
		if left, err := ctl.Status(t.Context()); left != nil || err != nil {
			return "the container of the task that is no longer assigned is not removed"
		}
		return ""
	})
}
