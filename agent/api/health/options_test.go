package health

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
)

func TestIgnoredOptions(t *testing.T) {
	for runtime, want := range map[string]int{state.GVisor: 1, "native": 0, "": 0} {
		n := node("n1", swarm.NodeStateReady, "")
		n.Description.Engine.Plugins = state.Runtime{Name: runtime}.Plugins()
		task := swarm.Task{ServiceID: "a", NodeID: n.ID, Status: swarm.TaskStatus{State: swarm.TaskStateRunning}}
		task.Spec.ContainerSpec = &swarm.ContainerSpec{Sysctls: map[string]string{"kernel.shmmax": "1"}}
		s := Swarm{Nodes: []swarm.Node{n}, Services: []swarm.Service{{ID: "a"}}, Tasks: []swarm.Task{task, task}}
		var got string
		for _, p := range s.Problems(time.Now()) {
			got += p.Text + "\n"
		}
		if strings.Count(got, "runs without sysctl kernel.shmmax, which the built-in engine of n1") != want {
			t.Errorf("runtime %q: %s; want %d warnings", runtime, got, want)
		}
	}
}

func TestLoweredUlimits(t *testing.T) {
	for runtime, want := range map[string]int{state.GVisor: 0, "native": 1} {
		n := node("n1", swarm.NodeStateReady, "")
		n.Description.Engine.Plugins = append(state.Runtime{Name: runtime}.Plugins(),
			state.MaxUlimits(map[string]uint64{"memlock": 64, "nofile": 1024})...)
		task := swarm.Task{ServiceID: "a", NodeID: n.ID, Status: swarm.TaskStatus{State: swarm.TaskStateRunning}}
		task.Spec.ContainerSpec = &swarm.ContainerSpec{Ulimits: []*container.Ulimit{
			{Name: "memlock", Hard: -1}, {Name: "nofile", Hard: 1024}, {Name: "core", Hard: -1},
		}}
		s := Swarm{Nodes: []swarm.Node{n}, Services: []swarm.Service{{ID: "a"}}, Tasks: []swarm.Task{task, task}}
		var got string
		for _, p := range s.Problems(time.Now()) {
			got += p.Text + "\n"
		}
		if strings.Count(got, "runs with the ulimit memlock=64, the most that node n1 allows") != want {
			t.Errorf("runtime %q: %s; want %d warnings", runtime, got, want)
		}
	}
}

func TestIgnoredSwapLimit(t *testing.T) {
	n := node("n1", swarm.NodeStateReady, "")
	n.Description.Engine.Plugins = []swarm.PluginDescription{state.NoLimit(state.LimitSwap)}
	task := swarm.Task{ServiceID: "a", NodeID: n.ID, Status: swarm.TaskStatus{State: swarm.TaskStateRunning}}
	task.Spec.ContainerSpec = &swarm.ContainerSpec{Labels: map[string]string{state.LabelSwap: "0"}}
	s := Swarm{Nodes: []swarm.Node{n}, Services: []swarm.Service{{ID: "a"}}, Tasks: []swarm.Task{task}}
	if got := fmt.Sprint(s.Problems(time.Now())); !strings.Contains(got,
		"runs without its swap limit, which the engine of n1 does not support: remove that") {
		t.Error(got)
	}
}
