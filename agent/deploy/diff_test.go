package deploy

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
	if d := Diff(have, want); len(d) > 0 {
		t.Errorf("%q", d)
	}
	have.UpdateConfig.Order = "start-first"
	if d := Diff(have, want); len(d) != 1 || ReplacesTasks(have, want) {
		t.Errorf("%q, tasks replaced: %v", d, ReplacesTasks(have, want))
	}
}

func TestSpecDiffLabels(t *testing.T) {
	for key, replaces := range map[string]bool{"meshswarm.runtime": true, "meshswarm.owner": true, "team": false} {
		have := swarm.ServiceSpec{TaskTemplate: swarm.TaskSpec{ContainerSpec: &swarm.ContainerSpec{Image: "i"}}}
		want := have
		want.Labels = map[string]string{key: "x"}
		if got := ReplacesTasks(have, want); got != replaces {
			t.Errorf("%s: tasks replaced: %v", key, got)
		}
	}
}

// A stack that was deployed when engines created no directories gets that change without new tasks, and keeps it when
// the directory exists later.
func TestNewDirectoriesReplaceNoTask(t *testing.T) {
	withMounts := func(m mount.Mount) swarm.ServiceSpec {
		container := &swarm.ContainerSpec{Mounts: []mount.Mount{m}}
		return swarm.ServiceSpec{TaskTemplate: swarm.TaskSpec{ContainerSpec: container}}
	}
	strict := withMounts(mount.Mount{Type: mount.TypeBind, Source: "/data", Target: "/data"})
	makes := withMounts(mount.Mount{Type: mount.TypeBind, Source: "/data", Target: "/data",
		BindOptions: &mount.BindOptions{CreateMountpoint: true}})
	if d := Diff(strict, makes); len(d) != 1 || ReplacesTasks(strict, makes) {
		t.Errorf("%q, tasks replaced: %v", d, ReplacesTasks(strict, makes))
	}
	if d := Diff(makes, strict); len(d) > 0 {
		t.Errorf("%q", d)
	}
}
