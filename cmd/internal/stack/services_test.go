package stack

import (
	"testing"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/cmd/compose"
)

// TestDeployResumes: a service whose spec is unchanged gets an update only if its last one is paused.
func TestDeployResumes(t *testing.T) {
	for state, want := range map[swarm.UpdateState]string{
		swarm.UpdateStatePaused:         "update: its paused update is resumed",
		swarm.UpdateStateRollbackPaused: "update: its paused rollback is resumed",
		swarm.UpdateStateUpdating:       "keep: ",
		swarm.UpdateStateCompleted:      "keep: ",
	} {
		spec := swarm.ServiceSpec{
			Annotations:  swarm.Annotations{Name: "web"},
			TaskTemplate: swarm.TaskSpec{ContainerSpec: &swarm.ContainerSpec{Image: "web:1"}},
		}
		plan := newPlan(nil, nil, &compose.Stack{}, &Options{})
		plan.have = &stackState{services: map[string]swarm.Service{
			"web": {Spec: spec, UpdateStatus: &swarm.UpdateStatus{State: state}},
		}}
		if err := plan.planService(t.Context(), &compose.Service{Spec: spec}); err != nil {
			t.Fatal(err)
		}
		if step := plan.steps[0]; step.do+": "+step.why != want || (step.run == nil) != (step.do == doKeep) {
			t.Errorf("%s: %s: %s", state, step.do, step.why)
		}
	}
}
