package service

import (
	"testing"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
)

func TestNewServiceKeepsUnnamedVolumes(t *testing.T) {
	for name, c := range map[string]struct {
		image  string
		labels map[string]string
		mode   swarm.ServiceMode
		want   bool
	}{
		"a database":      {image: "postgres:18", want: true},
		"any other image": {image: "vault-app", want: true},
		"declined":        {image: "postgres:18", labels: map[string]string{state.LabelKeepUnnamed: "false"}},
		"a job":           {image: "postgres:18", mode: swarm.ServiceMode{ReplicatedJob: &swarm.ReplicatedJob{}}},
	} {
		spec := swarm.ServiceSpec{Labels: c.labels, Mode: c.mode}
		spec.TaskTemplate.ContainerSpec = &swarm.ContainerSpec{Image: c.image}

		keepUnnamed(&spec)

		keepsImageFiles := spec.Labels[state.LabelUnnamedGeneration] == state.FirstGeneration
		if got := state.KeepsUnnamed(spec.Labels); got != c.want || keepsImageFiles != c.want {
			t.Errorf("%s: has the labels %v, want it to keep its unnamed volumes: %t", name, spec.Labels, c.want)
		}
	}
}
