package deploy

import (
	"testing"

	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
)

func TestProjectBindsSurviveOtherClients(t *testing.T) {
	var plain swarm.ServiceSpec
	plain.TaskTemplate.ContainerSpec = &swarm.ContainerSpec{
		Mounts: []mount.Mount{{Type: mount.TypeBind, Source: "/shop/data", Target: "/data"}},
	}
	recorded := plain
	state.SetProjectBinds(&recorded, []string{"/shop/data"})

	if next := NextSpec(plain, &recorded, nil); !state.SameJSON(next, recorded) {
		t.Errorf("a spec without the label gets the labels %v", next.Labels)
	}
	if diff := Diff(recorded, plain); len(diff) > 0 {
		t.Errorf("a spec without the label differs in %v", diff)
	}
	if len(Diff(plain, recorded)) != 1 || ReplacesTasks(plain, recorded) {
		t.Errorf("recording the paths changes %v, want only a label of the service", Diff(plain, recorded))
	}

	plain.Mode.ReplicatedJob = &swarm.ReplicatedJob{}
	recorded.Mode = plain.Mode
	if diff := Diff(plain, recorded); len(diff) > 0 {
		t.Errorf("a job would run again, because of %v", diff)
	}
}
