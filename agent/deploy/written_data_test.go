package deploy

import (
	"slices"
	"testing"

	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
)

func TestVolumeThatBindsAPathIsWrittenThere(t *testing.T) {
	for options, want := range map[string]Written{
		"bind":          {state.DataBind, "/srv/pg"},
		"noatime,rbind": {state.DataBind, "/srv/pg"},
		"addr=bindery":  {state.DataShared, "crm_pg"},
	} {
		driver := &mount.Driver{Options: map[string]string{"o": options, "device": "/srv/pg/"}}
		spec := &swarm.ServiceSpec{}
		spec.TaskTemplate.ContainerSpec = &swarm.ContainerSpec{Mounts: []mount.Mount{{
			Type: mount.TypeVolume, Source: "crm_pg", Target: "/pg",
			VolumeOptions: &mount.VolumeOptions{DriverConfig: driver},
		}}}

		if got := WrittenData(spec); !slices.Equal(got, []Written{want}) {
			t.Errorf("with o=%s, WrittenData() = %v, want %v", options, got, want)
		}
	}
}
