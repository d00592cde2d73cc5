package service

import (
	"testing"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
)

func TestNewDatabaseKeepsUnnamedVolumes(t *testing.T) {
	for name, c := range map[string]struct {
		image  string
		labels map[string]string
		want   bool
	}{
		"a database":  {"postgres:18", nil, true},
		"with copies": {"app", map[string]string{state.LabelVolumeCopies: "1"}, true},
		"declined":    {"postgres:18", map[string]string{state.LabelKeepUnnamed: "false"}, false},
		"any other":   {"nginx", nil, false},
	} {
		spec := swarm.ServiceSpec{Labels: c.labels}
		spec.TaskTemplate.ContainerSpec = &swarm.ContainerSpec{Image: c.image}

		keepUnnamed(&spec)
		if got := state.KeepsUnnamed(spec.Labels); got != c.want {
			t.Errorf("%s: keeps its unnamed volumes: %t, want %t", name, got, c.want)
		}
	}
}
