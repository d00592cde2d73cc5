package stack

import (
	"testing"

	"github.com/docker/docker/api/types/mount"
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

// A stack that was deployed when engines created no folders gets that change without new tasks, and keeps it when the
// folder exists later.
func TestNewFoldersReplaceNoTask(t *testing.T) {
	withMounts := func(m mount.Mount) swarm.ServiceSpec {
		container := &swarm.ContainerSpec{Mounts: []mount.Mount{m}}
		return swarm.ServiceSpec{TaskTemplate: swarm.TaskSpec{ContainerSpec: container}}
	}
	strict := withMounts(mount.Mount{Type: mount.TypeBind, Source: "/data", Target: "/data"})
	makes := withMounts(mount.Mount{Type: mount.TypeBind, Source: "/data", Target: "/data",
		BindOptions: &mount.BindOptions{CreateMountpoint: true}})
	if d := diffSpecs(strict, makes, nil); len(d.fields) != 1 || d.tasks {
		t.Errorf("%q, tasks replaced: %v", d.fields, d.tasks)
	}
	if d := diffSpecs(makes, strict, nil); len(d.fields) > 0 {
		t.Errorf("%q", d.fields)
	}
}
