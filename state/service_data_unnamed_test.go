package state

import (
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
