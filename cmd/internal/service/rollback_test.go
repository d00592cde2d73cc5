package service

import (
	"testing"

	"github.com/docker/docker/api/types/swarm"
)

func TestRollbackOfRestartIsRefused(t *testing.T) {
	spec := func(image string, restarts uint64) swarm.ServiceSpec {
		task := swarm.TaskSpec{ContainerSpec: &swarm.ContainerSpec{Image: image}, ForceUpdate: restarts}
		return swarm.ServiceSpec{TaskTemplate: task}
	}

	for name, c := range map[string]struct {
		now       swarm.ServiceSpec
		update    swarm.UpdateState
		isRefused bool
	}{
		"a restart":           {spec("a:1", 1), swarm.UpdateStateCompleted, true},
		"a restart under way": {spec("a:1", 1), swarm.UpdateStateUpdating, false},
		"a paused restart":    {spec("a:1", 1), swarm.UpdateStatePaused, false},
		"a new image":         {spec("a:2", 0), swarm.UpdateStateCompleted, false},
		"a forced new image":  {spec("a:2", 1), swarm.UpdateStateCompleted, false},
	} {
		s := swarm.Service{Spec: c.now, PreviousSpec: new(spec("a:1", 0))}
		s.UpdateStatus = &swarm.UpdateStatus{State: c.update}

		if err := checkRollbackChanges(s); (err != nil) != c.isRefused {
			t.Errorf("the rollback of %s: got %v, want a refusal: %t", name, err, c.isRefused)
		}
	}
}
