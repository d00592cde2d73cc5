package stack

import (
	"testing"

	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
)

func TestBesidePaths(t *testing.T) {
	volume := func(name string) mount.Mount { return mount.Mount{Type: mount.TypeVolume, Source: name} }
	file := func(path string) mount.Mount { return mount.Mount{Type: mount.TypeBind, Source: path} }
	created := file("/new")
	created.BindOptions = &mount.BindOptions{CreateMountpoint: true}
	files := "a: {image: i}, b: {image: i}, c: {image: i}, d: {image: i}, e: {image: i, deploy: {mode: global}}"
	plan := planOver(t, loadServices(t, files), "")
	services := []struct {
		mounts []mount.Mount
		want   string
	}{
		{[]mount.Mount{volume("static")}, `["/conf","/key","/new"]`},
		{[]mount.Mount{volume("static"), file("/conf"), created}, `["/key"]`},
		{[]mount.Mount{created, file("/key")}, `["/conf"]`},
		{[]mount.Mount{volume("own"), file("/conf")}, ""},
		{[]mount.Mount{volume("static"), file("/log")}, ""},
	}
	for i, s := range services {
		plan.stack.Services[i].Spec.TaskTemplate.ContainerSpec.Mounts = s.mounts
	}
	label := func(i int, habits string, old *swarm.ServiceSpec) string {
		spec := plan.stack.Services[i].Spec
		spec.Labels = map[string]string{state.LabelHabits: habits}
		plan.labelBesidePaths(&spec, old)
		return spec.Labels[state.LabelBesidePaths]
	}
	for i, s := range services {
		if got := label(i, "binds", nil); got != s.want {
			t.Errorf("%s: %s, want %s", plan.stack.Services[i].Key, got, s.want)
		}
	}
	if got := label(0, "names", nil); got != "" {
		t.Errorf("without the habit: %s", got)
	}
	old := &swarm.ServiceSpec{}
	old.Labels = map[string]string{state.LabelBesidePaths: `["/old"]`}
	if got := label(0, "binds", old); got != `["/old"]` {
		t.Errorf("an existing service: %s", got)
	}
}
