package executor

import (
	"slices"
	"testing"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/mount"
)

func TestCreateMountpoints(t *testing.T) {
	bind := func(source string, readOnly bool, o *mount.BindOptions) mount.Mount {
		return mount.Mount{Type: mount.TypeBind, Source: source, Target: "/in", ReadOnly: readOnly, BindOptions: o}
	}
	strict := []mount.Mount{
		bind("/plain", false, nil),
		bind("/shared", false, &mount.BindOptions{Propagation: mount.PropagationRShared}),
		bind("/alone", false, &mount.BindOptions{CreateMountpoint: true, NonRecursive: true}),
		bind("/a:b", false, &mount.BindOptions{CreateMountpoint: true}),
		{Type: mount.TypeVolume, Source: "data", Target: "/data"},
	}
	h := &container.HostConfig{Mounts: append(slices.Clone(strict),
		bind("/made", false, &mount.BindOptions{CreateMountpoint: true}),
		bind("/read", true, &mount.BindOptions{CreateMountpoint: true, Propagation: mount.PropagationRSlave}),
	)}
	createMountpoints(h)
	if want := []string{"/made:/in:rw", "/read:/in:ro,rslave"}; !slices.Equal(h.Binds, want) {
		t.Errorf("binds: %q, want %q", h.Binds, want)
	}
	if !slices.Equal(h.Mounts, strict) {
		t.Errorf("mounts: %+v, want %+v", h.Mounts, strict)
	}
}
