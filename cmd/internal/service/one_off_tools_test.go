package service

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/state"
)

func TestVolumesOfRun(t *testing.T) {
	var all []api.SwarmVolume
	for place := range strings.FieldsSeq("shop_data@a shop_old@a old@b far@b cache@a cache@b") {
		var v api.SwarmVolume
		v.Name, v.Node, _ = strings.Cut(place, "@")
		v.NodeID = "id-" + v.Node
		all = append(all, v)
	}
	service := &swarm.ServiceSpec{Labels: map[string]string{state.LabelStack: "shop"}}
	service.TaskTemplate.ContainerSpec = &swarm.ContainerSpec{
		Mounts: []mount.Mount{{Type: mount.TypeVolume, Source: "shop_data", Target: "/data"}},
	}
	locate := func(value string) (string, error) {
		volume, err := parseVolume(value)
		if err != nil {
			return "", err
		}
		spec := api.OneOffSpec{Volumes: []api.OneOffVolume{volume}}
		err = locateVolumes(&spec, service, all)
		return fmt.Sprint(spec.Volumes[0], " on ", spec.Node), err
	}

	for value, want := range map[string]string{
		"old:/old:ro":   "{shop_old /old true} on id-a",
		"cache@a:/c":    "{cache /c false} on id-a",
		"far:/data/":    "{far /data/ false} on id-b",
		"far:/far":      "volume move far --to a",
		"cache:/c":      "several nodes have a volume cache",
		"absent:/a":     "there is no volume absent",
		"./dump:/dump":  "cannot mount a path",
		"old:relative":  "write VOLUME:/PATH",
		"old:/old:nope": "write VOLUME:/PATH",
	} {
		got, err := locate(value)
		if err != nil {
			got = err.Error()
		}
		if !strings.Contains(got, want) {
			t.Errorf("%s: got %q, want %q", value, got, want)
		}
	}
}

func TestNoteOnReadOnlyMount(t *testing.T) {
	service := &swarm.ServiceSpec{}
	service.TaskTemplate.ContainerSpec = &swarm.ContainerSpec{
		Mounts: []mount.Mount{{Type: mount.TypeVolume, Source: "shop_pgdata", Target: "/pg"}},
	}
	failed := errors.New("read-only file system")

	for _, c := range []struct {
		target  string
		result  error
		isNoted bool
	}{{"/pg/data", failed, true}, {"/pg/data", nil, false}, {"/pg", failed, false}, {"/old", failed, false}} {
		var out strings.Builder
		spec := api.OneOffSpec{Volumes: []api.OneOffVolume{{Name: "old", Target: c.target}}}

		noteReadOnly(&command.Program{Err: &out}, service, spec, c.result)
		if strings.Contains(out.String(), "/pg is read-only") != c.isNoted {
			t.Errorf("%+v: the note is %q", c, out.String())
		}
	}
}
