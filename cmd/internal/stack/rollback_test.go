package stack

import (
	"io"
	"strings"
	"testing"

	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/cmd/compose"
	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/state"
)

func TestRollbackKeepsAnImageWithItsVolume(t *testing.T) {
	spec := func(image string, volumes ...string) swarm.ServiceSpec {
		c := &swarm.ContainerSpec{Image: image}
		for _, volume := range volumes {
			source, target, _ := strings.Cut(volume, ":")
			c.Mounts = append(c.Mounts, mount.Mount{Type: mount.TypeVolume, Source: source, Target: target})
		}
		return swarm.ServiceSpec{Name: "s", Labels: map[string]string{},
			TaskTemplate: swarm.TaskSpec{ContainerSpec: c}}
	}
	for name, tc := range map[string]struct {
		from  string
		now   swarm.ServiceSpec
		stays bool
	}{
		"a new volume":           {"postgres:15", spec("postgres:17", "v2:/data"), true},
		"a new volume elsewhere": {"postgres:15", spec("postgres:18", "v2:/data/18"), true},
		"the same volume":        {"postgres:15.1", spec("postgres:15.2", "v1:/data"), false},
		"an additional volume":   {"postgres:15.1", spec("postgres:15.2", "v1:/data", "v2:/more"), false},
		"an unknown image":       {"shop:1", spec("shop:2", "v2:/data"), true},
	} {
		t.Run(name, func(t *testing.T) {
			var notes strings.Builder
			plan := newPlan(&command.Program{Out: io.Discard, Err: &notes}, nil, &compose.Stack{}, &Options{})
			plan.have = &stackState{services: map[string]swarm.Service{"s": {Spec: tc.now}}}
			plan.restores = &state.Deploy{Services: []state.DeployedService{{Spec: spec(tc.from, "v1:/data")}}}
			plan.restoreServices(nil)
			image := plan.service("s").Spec.TaskTemplate.ContainerSpec.Image
			if stays := image != tc.from; stays != tc.stays {
				t.Errorf("the service gets the image %q", image)
			}
			if noted := strings.Contains(notes.String(), "service s stays as it is"); noted != tc.stays {
				t.Errorf("the notes are %q", notes.String())
			}
		})
	}
}
