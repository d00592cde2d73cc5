package apiserver

import (
	"testing"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
)

// TestUpToDatePlacement: if only the placement has changed, there may be nothing to update, and no update status. A
// progress display still ends, and waits for the tasks that have to move.
func TestUpToDatePlacement(t *testing.T) {
	fc, c := startManager(t)
	id := create(t, c, spec("web"))
	addTask(t, fc, id, "t1", 1, swarm.TaskStateRunning, swarm.TaskStateRunning)
	addTask(t, fc, id, "t2", 2, swarm.TaskStateRunning, swarm.TaskStateRunning)
	addTask(t, fc, id, "t3", 3, swarm.TaskStateRunning, swarm.TaskStateRunning,
		func(t *state.Task) { t.NodeID = testNode })
	addTask(t, fc, id, "t4", 4, swarm.TaskStatePending, swarm.TaskStateRunning, func(t *state.Task) { t.NodeID = "" })
	for _, step := range []struct {
		name, want string
		edit       func(*swarm.TaskSpec)
	}{
		{"constraint added", "t1 t2", func(s *swarm.TaskSpec) {
			s.Placement = &swarm.Placement{Constraints: []string{"node.id==" + testWorker}}
		}},
		{"another one", "t3", func(s *swarm.TaskSpec) { s.Placement.Constraints[0] = "node.id==" + testNode }},
		{"constraint removed", "t1 t2 t3", func(s *swarm.TaskSpec) { s.Placement = &swarm.Placement{MaxReplicas: 3} }},
		{"more than the placement", "", func(s *swarm.TaskSpec) { s.ForceUpdate++ }},
	} {
		updateService(t, c, id, swarm.ServiceUpdateOptions{}, func(s *swarm.ServiceSpec) { step.edit(&s.TaskTemplate) })
		if got := listTasks(t, c.TaskList, "service=web,_up-to-date=true"); got != step.want {
			t.Errorf("%s: %q are up to date, want %q", step.name, got, step.want)
		}
	}
}
