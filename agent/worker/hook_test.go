package worker_test

import (
	"testing"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/worker/workertest"
	"github.com/meshswarm/meshswarm/state"
)

// A node stops a hook at its timeout by itself, even after a restart. Jobs have no such limit.
func TestHookTimeout(t *testing.T) {
	t.Parallel()
	n := newNode(t)
	hook, job := workertest.NewTask("run"), workertest.NewTask("run")
	hook.Task.Hook, hook.ServiceLabels = true, map[string]string{state.LabelUpdateTimeout: "1s"}
	job.ServiceLabels = hook.ServiceLabels
	both := []state.AssignedTask{desired(hook, swarm.TaskStateComplete), desired(job, swarm.TaskStateComplete)}
	n.assign(both...)
	n.wait(job.Task.ID, "running started")
	n.start()
	n.assign(both...)
	n.wait(hook.Task.ID, "failed started: not finished after 1s")
	if n.engine.Running(hook.Task.ID) || !n.engine.Running(job.Task.ID) {
		t.Errorf("the hook runs: %t; the job: %t", n.engine.Running(hook.Task.ID), n.engine.Running(job.Task.ID))
	}
}
