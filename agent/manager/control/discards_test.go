package control

import (
	"testing"

	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
)

func TestLeftovers(t *testing.T) {
	service := &state.Service{ID: "web"}
	service.Spec.Name, service.Spec.Labels = "shop_web", map[string]string{state.LabelStack: "shop"}
	service.Spec.TaskTemplate.ContainerSpec = &swarm.ContainerSpec{
		Mounts: []mount.Mount{{Type: mount.TypeVolume, Source: "mounted"}},
	}
	node := &state.Node{ID: "node", External: []string{"external"}, Volumes: []state.Volume{
		{Name: "external", Stack: "gone"},
		{Name: "left", Stack: "gone"},
		{Name: "mounted", Stack: "gone"},
		{Name: "of-a-stack", Stack: "shop"},
		{Name: "of-nobody"},
		{Name: "replicated", Stack: "gone"},
	}}
	set := &state.VolumeSet{ID: "set", Volumes: []string{"replicated"}}
	got := leftovers(state.New().View().With([]state.Object{service, node, set}))
	if len(got) != 1 || got[0].name != "left" {
		t.Fatalf("%+v", got)
	}

	var d discarder
	d.examined.Store(got[0], true)
	if due := d.unexamined(got); len(due) > 0 {
		t.Errorf("the node is asked again about %v", due)
	}
	d.unexamined(nil) // the stack is deployed again, and may empty the volume
	if due := d.unexamined(got); len(due["node"]) != 1 {
		t.Errorf("after the next removal: %v", due)
	}
}
