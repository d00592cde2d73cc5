package dispatch

import (
	"fmt"
	"maps"
	"slices"
	"testing"

	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/internal/testing/polltest"
	"github.com/meshswarm/meshswarm/state"
)

// addBinder creates a service with habits that binds a path.
func (f *swarmFixture) addBinder(id, habits, source string) {
	s := &state.Service{ID: id, SpecVersion: 1}
	s.Spec.Name, s.Spec.Labels = id, map[string]string{state.LabelHabits: habits}
	s.Spec.TaskTemplate.ContainerSpec = &swarm.ContainerSpec{
		Mounts: []mount.Mount{{Type: mount.TypeBind, Source: source, Target: "/x"}},
	}
	f.create(s, s.Revision())
}

func TestNodesReportBindSources(t *testing.T) {
	t.Parallel()
	f := newSwarm(t)
	m := f.startManager("m1").lead()
	f.addNode("n1", swarm.NodeRoleWorker)
	f.addBinder("first", "binds", "/a/")
	s := m.raw("n1")
	asked := func(want ...string) {
		s.until(fmt.Sprint("the paths ", want), func(m downMessage) bool {
			return m.Watch != nil && slices.Equal(*m.Watch, want)
		})
	}
	stored := func(want map[string]state.BindSource) {
		polltest.Until(t, fmt.Sprint("the answers ", want), func() bool {
			return maps.Equal(f.store.View().Node("n1").BindSources, want)
		})
	}
	s.send(upMessage{Facts: &Facts{}})
	asked("/a")
	s.send(upMessage{Facts: &Facts{BindSources: map[string]state.BindSource{"/a": "present", "/unasked": "present"}}})
	stored(map[string]state.BindSource{"/a": "present"})

	f.addBinder("swarm", "", "/b")
	f.addBinder("template", "binds", "/{{.Task.Slot}}")
	f.addBinder("second", "binds", "/c")
	asked("/a", "/c")
	s.send(upMessage{Facts: &Facts{BindSources: map[string]state.BindSource{"/a": "nonsense", "/c": "missing"}}})
	stored(map[string]state.BindSource{"/a": "present", "/c": "missing"})

	for _, id := range []string{"first", "second"} {
		change(f, f.store.View().Service(id), func(s *state.Service) { s.Spec.Labels = nil })
	}
	asked()
	stored(nil)
}

func TestMachinePathsOutlastTheirTasks(t *testing.T) {
	t.Parallel()
	f := newSwarm(t)
	f.startManager("m1").lead()
	f.addBinder("stopped", "", "/stopped/")
	f.addBinder("template", "", "/slots/{{.Task.Slot}}")
	stored := []state.MachinePath{{Path: "/removed"}, {Path: "/running"}, {Path: "/slots/1"}, {Path: "/stopped"}}
	reported := []state.MachinePath{{Path: "/running", Size: 2}}

	want := []state.MachinePath{reported[0], stored[2], stored[3]}
	if got := mergeMachinePaths(f.store.View(), stored, reported); !slices.Equal(got, want) {
		t.Errorf("the node gets %v, want %v", got, want)
	}
}
