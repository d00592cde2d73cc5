package imageupkeep

import (
	"strings"
	"testing"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/raft/rafttest"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/projectfiles"
)

func TestNeedsImage(t *testing.T) {
	spec := func(image string) swarm.ServiceSpec {
		return swarm.ServiceSpec{
			Name:         "web",
			TaskTemplate: swarm.TaskSpec{ContainerSpec: &swarm.ContainerSpec{Image: image}},
		}
	}
	digest := func(letter string) string { return "sha256:" + strings.Repeat(letter, 64) }
	pulled, built, shared := digest("a"), digest("b"), digest("c")
	previous := spec("web:3")
	objects := []state.Object{&state.Service{ID: "s", Spec: spec("web"), PreviousSpec: &previous, SpecVersion: 4}}
	for i, is := range []swarm.TaskState{swarm.TaskStateShutdown, swarm.TaskStateRunning} {
		id, version := string(rune('1'+i)), uint64(i+1)
		objects = append(objects,
			&state.Revision{ServiceID: "s", SpecVersion: version, Spec: spec("web:" + id).TaskTemplate},
			&state.Task{ID: id, ServiceID: "s", SpecVersion: version, Slot: 1, Status: swarm.TaskStatus{State: is}})
	}
	files := swarm.Annotations{Name: "files", Labels: map[string]string{projectfiles.LabelImage: "files:1"}}
	objects = append(objects, &state.Secret{ID: "f", Spec: swarm.SecretSpec{Annotations: files}})
	objects = append(objects, &state.Deploy{Stack: "shop", Number: 1, Services: []state.DeployedService{
		{Spec: spec("meshswarm.alt/shop/web.alt:1")}, {Spec: spec("web:0")},
		{Spec: spec("redis:7@" + pulled)}, {Spec: spec("app:1@" + built)},
	}})
	objects = append(objects,
		&state.Image{ID: pulled, Origin: state.ImagePulled, Repositories: []string{"redis"}},
		&state.Image{ID: built, Origin: state.ImageBuilt, Names: []string{"app:1"}},
		&state.Image{ID: shared, Tags: map[string]time.Time{"shared.meshswarm.alt/base.alt:1": {}}})
	store := state.New()
	var batch state.Batch
	for _, o := range objects {
		batch.Ops = append(batch.Ops, state.Op{Action: state.Create, Object: o})
	}
	if _, err := rafttest.NewProposer(store).Propose(t.Context(), batch); err != nil {
		t.Fatal(err)
	}
	var n needs
	if n.hasAny(state.New().View(), []string{"web:3"}) {
		t.Error("an empty swarm needs an image")
	}
	for key, want := range map[string]bool{
		"web:latest": true, "web:3": true, "web:2": true, "web:1": false, "files:1": true, "files:2": false,
		"meshswarm.alt/shop/web.alt:1": true, "meshswarm.alt/shop/web.alt:2": false, "web:0": true,
		pulled: false, built: true, shared: true,
	} {
		if got := n.hasAny(store.View(), []string{"other:1", key}); got != want {
			t.Errorf("%s: needed is %t", key, got)
		}
	}

	keys := []string{"other:1"}
	if count := testing.AllocsPerRun(1, func() { n.hasAny(store.View(), keys) }); count > 0 {
		t.Errorf("a further question takes %v allocations, so it reads the store again", count)
	}
}

// Nothing but the record decides where an image has come from, whatever the engine says and whether a registry answers.
func TestIsPullable(t *testing.T) {
	digest := func(letter string) string { return "sha256:" + strings.Repeat(letter, 64) }
	store := state.New()
	var batch state.Batch
	for _, i := range []*state.Image{
		{ID: digest("a"), Origin: state.ImagePulled, Names: []string{"redis:7"}, Repositories: []string{"redis"}},
		{ID: digest("b"), Origin: state.ImageBuilt, Names: []string{"app:1"}, Digests: []string{"app@" + digest("c")}},
		{ID: digest("d"), Origin: state.ImageBuilt, Repositories: []string{"r.example/a"}},
	} {
		batch.Ops = append(batch.Ops, state.Op{Action: state.Create, Object: i})
	}
	if _, err := rafttest.NewProposer(store).Propose(t.Context(), batch); err != nil {
		t.Fatal(err)
	}
	for name, want := range map[string]bool{
		"redis:7@" + digest("a"):       true,
		"redis:7":                      true,
		"other:7@" + digest("a"):       false,
		"app:1@" + digest("b"):         false,
		"app:1@" + digest("c"):         false, // Podman's digest
		"r.example/a:1@" + digest("d"): true,
		"new:1@" + digest("e"):         true,
		"new:1":                        false,
	} {
		if got := isPullable(store.View(), name); got != want {
			t.Errorf("%s: pullable is %t", name, got)
		}
	}
}
