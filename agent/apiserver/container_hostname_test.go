package apiserver

import (
	"testing"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
)

func TestTaskWithHostname(t *testing.T) {
	tasks := map[string]state.AssignedTask{}
	for _, task := range []state.Task{
		{ID: "plain-task", DesiredState: swarm.TaskStateRunning},
		{ID: "first-task", DesiredState: swarm.TaskStateShutdown},
		{ID: "heir", Hostname: "first", DesiredState: swarm.TaskStateRunning},
		{ID: "stopping", Hostname: "held", DesiredState: swarm.TaskStateShutdown},
		{ID: "prepared", Hostname: "held", DesiredState: swarm.TaskStateReady},
	} {
		tasks[task.ID] = state.AssignedTask{Task: task}
	}

	for name, want := range map[string]string{"plain": "plain-task", "first": "heir", "held": "stopping", "none": ""} {
		if got := taskWithHostname(tasks, name); got != want {
			t.Errorf("taskWithHostname(%q) = %q, want %q", name, got, want)
		}
	}
}
