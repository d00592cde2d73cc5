package assign

import (
	"testing"

	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
)

// Only a task of a service that stays makes room for its volumes. One of the removed stack would create them again.
func TestTaskCarriesDiscards(t *testing.T) {
	for removed, want := range map[bool]int{false: 1, true: 0} {
		service := &state.Service{ID: "db", SpecVersion: 1, PendingDelete: removed}
		service.Spec.Name = "db"
		service.Spec.TaskTemplate.ContainerSpec = &swarm.ContainerSpec{
			Mounts: []mount.Mount{{Type: mount.TypeVolume, Source: "data"}},
		}
		node := &state.Node{ID: "node", Discards: []state.Discard{{Name: "data"}}}
		v := state.New().View().With([]state.Object{service, service.Revision(), node})
		body := newTaskBody(v, &state.Task{ServiceID: "db", SpecVersion: 1, NodeID: "node"})
		if got := body.value(nil).(state.AssignedTask).Discards; len(got) != want {
			t.Errorf("removed is %t, and the task has the discards %v", removed, got)
		}
	}
}
