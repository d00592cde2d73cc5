package agent

import (
	"testing"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/internal/checkout"
	"github.com/meshswarm/meshswarm/raft/rafttest"
	"github.com/meshswarm/meshswarm/raft/state"
)

func TestNeedsImage(t *testing.T) {
	spec := func(image string) swarm.ServiceSpec {
		return swarm.ServiceSpec{
			Annotations:  swarm.Annotations{Name: "web"},
			TaskTemplate: swarm.TaskSpec{ContainerSpec: &swarm.ContainerSpec{Image: image}},
		}
	}
	previous := spec("web:3")
	objects := []state.Object{&state.Service{ID: "s", Spec: spec("web"), PreviousSpec: &previous, SpecVersion: 4}}
	for i, is := range []swarm.TaskState{swarm.TaskStateShutdown, swarm.TaskStateRunning} {
		id, version := string(rune('1'+i)), uint64(i+1)
		objects = append(objects,
			&state.Revision{ServiceID: "s", SpecVersion: version, Spec: spec("web:" + id).TaskTemplate},
			&state.Task{ID: id, ServiceID: "s", SpecVersion: version, Slot: 1, Status: swarm.TaskStatus{State: is}})
	}
	files := swarm.Annotations{Name: "files", Labels: map[string]string{checkout.LabelImage: "files:1"}}
	objects = append(objects, &state.Secret{ID: "f", Spec: swarm.SecretSpec{Annotations: files}})
	objects = append(objects, &state.Deploy{Stack: "shop", Number: 1, Services: []state.DeployedService{
		{Spec: spec("meshswarm.alt/shop/web.alt:1")}, {Spec: spec("web:0")},
	}})
	store := state.New()
	var batch state.Batch
	for _, o := range objects {
		batch.Ops = append(batch.Ops, state.Op{Action: state.Create, Object: o})
	}
	if _, err := rafttest.NewProposer(store).Propose(t.Context(), batch); err != nil {
		t.Fatal(err)
	}
	for key, want := range map[string]bool{
		"web:latest": true, "web:3": true, "web:2": true, "web:1": false, "files:1": true, "files:2": false,
		"meshswarm.alt/shop/web.alt:1": true, "meshswarm.alt/shop/web.alt:2": false, "web:0": false,
	} {
		if got := needsImage(store.View(), []string{"other:1", key}); got != want {
			t.Errorf("%s: needed is %t", key, got)
		}
	}
}
