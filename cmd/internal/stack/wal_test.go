package stack

import (
	"strings"
	"testing"

	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
)

func TestWhyNoWAL(t *testing.T) {
	volume := func(name, target string) mount.Mount {
		return mount.Mount{Type: mount.TypeVolume, Source: name, Target: target}
	}
	service := func(image string, mounts ...mount.Mount) (s swarm.ServiceSpec) {
		s.TaskTemplate.ContainerSpec = &swarm.ContainerSpec{Image: image, Mounts: mounts}
		return s
	}
	data, dumps := volume("data", "/var/lib/postgresql/data"), volume("dumps", "/dumps")
	socket, script := volume("socket", "/var/run/postgresql"), volume("init", "/docker-entrypoint-initdb.d")
	script.VolumeOptions = &mount.VolumeOptions{
		Labels: map[string]string{state.LabelProjectPath: "init", state.LabelSeeded: "true"},
	}
	asked, minimal := service("postgres", data, dumps), service("postgres", data)
	asked.Labels = map[string]string{state.LabelVolumeWAL: "true"}
	minimal.TaskTemplate.ContainerSpec.Args = []string{"-c", "wal_level=minimal"}
	web := service("web", socket, volume("uploads", "/uploads"))
	for name, c := range map[string]struct {
		db           swarm.ServiceSpec
		reported, is string
	}{
		"an init script":  {service("postgres:17-alpine", script, data), "", ""},
		"dumps":           {service("own", dumps, data), "", "volume dumps"},
		"with the label":  {asked, "", ""},
		"through sockets": {service("postgres", data, socket), "", "volume uploads"},
		"a mirror":        {service("mirror.test/library/postgres:11", data), "", "12 to 19"},
		"another tag":     {service("shop/postgres:1", data), "", ""},
		"too new":         {service("postgres:20.1", data), "", "12 to 19"},
		"minimal":         {minimal, "", "wal_level"},
		"as reported":     {asked, "it is a standby", "standby"},
	} {
		set := &state.VolumeSet{Status: state.HolderStatus{NoWAL: c.reported}}
		got := whyNoWAL(&c.db, []swarm.ServiceSpec{c.db, web}, set)
		if (got == "") != (c.is == "") || !strings.Contains(got, c.is) {
			t.Errorf("%s: got %q, want %q", name, got, c.is)
		}
	}
}
