package sched

import (
	"strings"
	"testing"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
)

// A stored update may have stopped its task for a hook that brings no files, because of gVisor's former file locks.
func TestStoredHookThatStoppedTasksGoesOn(t *testing.T) {
	for _, c := range []struct {
		name    string
		desired swarm.TaskState // of the hook
	}{
		{"held", swarm.TaskStateReady},
		{"released", swarm.TaskStateComplete},
	} {
		t.Run(c.name, func(t *testing.T) {
			s := &scenario{world: newWorld(t), specs: map[string]map[string][]string{}}
			defer s.close()
			run := func(lines ...string) {
				for _, line := range lines {
					s.command(strings.Fields(line))
					s.settle()
				}
			}
			run("network ingress ingress", "node a", "service db volume=data label=meshswarm.pre_start=migrate",
				"work", "finish db", "work", "service db image=app:2")

			v := s.store.View()
			service := *v.ServiceByName("db")
			service.PreStart = new(*service.PreStart)
			service.PreStart.Node = "a"
			hook := *v.Task(service.PreStart.Task)
			hook.DesiredState = c.desired
			hook.Alone = c.desired == swarm.TaskStateComplete
			old := *s.taskAt("db", "1")
			old.DesiredState = swarm.TaskStateShutdown
			for _, o := range []state.Object{&service, &hook, &old} {
				s.apply(state.Op{Action: state.Update, Object: o, Expected: o.Head().Modified})
			}

			run("leader", "work", "finish db", "work", "advance 10s", "work")
			got := s.taskAt("db", "1")
			if got.SpecVersion != service.SpecVersion || got.Status.State != swarm.TaskStateRunning {
				t.Errorf("the new version does not run:\n%s", s.command([]string{"tasks"}))
			}
		})
	}
}
