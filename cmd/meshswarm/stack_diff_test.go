package main

import (
	"testing"

	"github.com/docker/docker/api/types/swarm"
)

// Defaults that the swarm fills in are not a change.
func TestSpecDiffDefaults(t *testing.T) {
	want := swarm.ServiceSpec{UpdateConfig: &swarm.UpdateConfig{Parallelism: 2},
		RollbackConfig: &swarm.UpdateConfig{Parallelism: 1}}
	have := want
	have.UpdateConfig = &swarm.UpdateConfig{Parallelism: 2, FailureAction: "pause", Order: "stop-first"}
	if d := diffSpecs(have, want, nil); len(d.fields) > 0 {
		t.Errorf("%q", d.fields)
	}
	have.UpdateConfig.Order = "start-first"
	if d := diffSpecs(have, want, nil); len(d.fields) != 1 || d.tasks {
		t.Errorf("%q, tasks replaced: %v", d.fields, d.tasks)
	}
}

func TestSpecDiffLabels(t *testing.T) {
	for key, replaces := range map[string]bool{"meshswarm.runtime": true, "meshswarm.owner": true, "team": false} {
		want := swarm.ServiceSpec{Annotations: swarm.Annotations{Labels: map[string]string{key: "x"}}}
		if d := diffSpecs(swarm.ServiceSpec{}, want, nil); d.tasks != replaces {
			t.Errorf("%s: tasks replaced: %v", key, d.tasks)
		}
	}
}
