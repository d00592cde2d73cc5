package state

import (
	"slices"
	"testing"

	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/swarm"
)

func TestOnlyBuildCachesMayEndWithTheirTask(t *testing.T) {
	spec := &swarm.ServiceSpec{Name: "web", Labels: map[string]string{LabelKeepUnnamed: "true"}}
	spec.TaskTemplate.ContainerSpec = &swarm.ContainerSpec{
		Mounts: []mount.Mount{{Type: mount.TypeBind, Source: "/srv/shop", Target: "/app"}},
	}

	for at, want := range map[string]DataKind{
		"/app/node_modules":          "",
		"/app/frontend/node_modules": "",
		"/app/.next":                 "",
		"/app/storage":               DataDropped,
		"/app/dist/uploads":          DataDropped,
		"/var/lib/app/build":         DataDropped,
	} {
		p := DataPath{Kind: PathDropped, Path: at, Service: "web"}
		if got := p.KindFor(spec); got != want {
			t.Errorf("the volume at %s is of kind %q, want %q", at, got, want)
		}
	}
}

func TestUnnamedVolumesBelowAnOmittedMount(t *testing.T) {
	unnamed := func(target string, o mount.VolumeOptions) mount.Mount {
		return mount.Mount{Type: mount.TypeVolume, Target: target, VolumeOptions: &o}
	}
	c := &swarm.ContainerSpec{Mounts: []mount.Mount{
		unnamed("/app/node_modules", mount.VolumeOptions{}),
		unnamed("/app/storage/", mount.VolumeOptions{}),
		unnamed("/scratch", mount.VolumeOptions{DriverConfig: &mount.Driver{Name: "other"}}),
	}}

	if got, want := UnnamedPaths(c, nil), []string{"/app/node_modules", "/app/storage"}; !slices.Equal(got, want) {
		t.Errorf("UnnamedPaths() = %q, want %q", got, want)
	}
	if !IsBuildCache(c, "/app/node_modules") {
		t.Error("/app/node_modules is no build cache, so it would hide the dependencies of a new image")
	}
	if !IsBelowProject(c, "/app/storage") || IsBuildCache(c, "/app/storage") {
		t.Error("/app/storage is not treated like data below a project's mount")
	}
}
