package health

import (
	"testing"

	"github.com/docker/docker/api/types/swarm"
)

func TestRunningImages(t *testing.T) {
	runs := func(image string) swarm.Task {
		return swarm.Task{ServiceID: "s", DesiredState: swarm.TaskStateRunning,
			Spec:   swarm.TaskSpec{ContainerSpec: &swarm.ContainerSpec{Image: image}},
			Status: swarm.TaskStatus{State: swarm.TaskStateRunning}}
	}
	old, next := runs("docker.io/library/shop:2@sha256:22"), runs("shop:3@sha256:33")
	hook, stopping, foreign := next, old, old
	hook.DesiredState, stopping.DesiredState, foreign.ServiceID = swarm.TaskStateComplete, swarm.TaskStateShutdown, "x"
	for name, c := range map[string]struct {
		update swarm.UpdateState
		tasks  []swarm.Task
		want   string
	}{
		"a failed hook":  {swarm.UpdateStatePaused, []swarm.Task{old, old}, "shop:2 (wanted: shop:3)"},
		"a running hook": {swarm.UpdateStateUpdating, []swarm.Task{old, hook}, "shop:2 (wanted: shop:3)"},
		"half done":      {swarm.UpdateStateUpdating, []swarm.Task{next, old}, "shop:2, shop:3"},
		"the same image": {swarm.UpdateStatePaused, []swarm.Task{next, stopping, foreign}, ""},
		"none runs":      {swarm.UpdateStatePaused, nil, ""},
		"completed":      {swarm.UpdateStateCompleted, []swarm.Task{old}, ""},
		"the tag has moved": {swarm.UpdateStatePaused, []swarm.Task{runs("shop:3@sha256:0123456789abcdef")},
			"shop:3@sha256:0123456789ab (wanted: shop:3)"},
	} {
		s := &swarm.Service{ID: "s", UpdateStatus: &swarm.UpdateStatus{State: c.update}}
		s.Spec.TaskTemplate = next.Spec
		if got := RunningImages(s, c.tasks); got != c.want {
			t.Errorf("%s: %q, want %q", name, got, c.want)
		}
	}
}
