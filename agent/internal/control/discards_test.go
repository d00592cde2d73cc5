package control

import (
	"testing"

	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/raft/state"
)

func TestUnchangedLeftovers(t *testing.T) {
	service := &state.Service{ID: "web"}
	service.Spec.Name, service.Spec.Labels = "shop_web", map[string]string{state.LabelStack: "shop"}
	service.Spec.TaskTemplate.ContainerSpec = &swarm.ContainerSpec{
		Mounts: []mount.Mount{{Type: mount.TypeVolume, Source: "mounted"}},
	}
	node := &state.Node{ID: "node", Volumes: []state.Volume{
		{Name: "changed", Stack: "gone"},
		{Name: "left", Stack: "gone", Unchanged: true},
		{Name: "mounted", Stack: "gone", Unchanged: true},
		{Name: "of-a-stack", Stack: "shop", Unchanged: true},
		{Name: "of-nobody", Unchanged: true},
		{Name: "replicated", Stack: "gone", Unchanged: true},
	}}
	set := &state.VolumeSet{ID: "set", Volumes: []string{"replicated"}}
	got := unchangedLeftovers(state.New().View().With([]state.Object{service, node, set}))["node"]
	if len(got) != 1 || got[0].Name != "left" {
		t.Errorf("%+v", got)
	}
}
