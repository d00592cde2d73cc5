package imageupkeep

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/raft/rafttest"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/projectfiles"
)

func imageID(letter string) string { return "sha256:" + strings.Repeat(letter, 64) }

// viewWithImages has services with a built (a), a pulled (c) and two unrecorded images, a hook (b), files (d), an
// earlier build (e), and a build that nothing uses (f).
func viewWithImages(t *testing.T, b *state.Backups) state.View {
	service := func(name, image string) *state.Service {
		return &state.Service{ID: name, Spec: swarm.ServiceSpec{
			Annotations:  swarm.Annotations{Name: name},
			TaskTemplate: swarm.TaskSpec{ContainerSpec: &swarm.ContainerSpec{Image: image}},
		}}
	}
	built := func(letter, name string) *state.Image {
		return &state.Image{ID: imageID(letter), Origin: state.ImageBuilt, Names: []string{name}}
	}
	web := service("web", "web:2@"+imageID("a"))
	web.PreviousSpec = &service("web", "web:1@"+imageID("e")).Spec
	web.Spec.Labels = map[string]string{
		state.LabelPreStart: fmt.Sprintf(`[{"command":["x"]},{"command":["x"],"image":"tool:1@%s"}]`, imageID("b")),
	}
	web.Spec.TaskTemplate.ContainerSpec.Secrets = []*swarm.SecretReference{
		{SecretID: "files", File: &swarm.SecretReferenceFileTarget{Name: "/srv"}},
	}
	files := swarm.Annotations{
		Name: "files", Labels: map[string]string{projectfiles.LabelImage: "files:1@" + imageID("d")},
	}
	var batch state.Batch
	for _, o := range []state.Object{
		&state.Cluster{ID: "c", Backups: b}, &state.Secret{ID: "files", Spec: swarm.SecretSpec{Annotations: files}},
		web, service("db", "redis:7@"+imageID("c")), service("own", "own:1"), service("public", "public:1"),
		built("a", "web:2"), built("b", "tool:1"), built("e", "web:1"), built("f", "unused:1"),
		&state.Image{ID: imageID("c"), Origin: state.ImagePulled, Repositories: []string{"redis"}},
	} {
		batch.Ops = append(batch.Ops, state.Op{Action: state.Create, Object: o})
	}
	store := state.New()
	if _, err := rafttest.NewProposer(store).Propose(t.Context(), batch); err != nil {
		t.Fatal(err)
	}
	return store.View()
}

func TestImageGaps(t *testing.T) {
	b := &state.Backups{Images: true, NamedImages: map[string]state.BackupImage{
		"web:2@" + imageID("a"): {Stored: true}, "own:1": {Err: "no space"}, "redis:7@" + imageID("c"): {},
	}}
	uses := ownImages(viewWithImages(t, b), func(unsure []string) []string {
		if !slices.Equal(unsure, []string{"public:1"}) {
			t.Errorf("the engines are asked about %v", unsure)
		}
		return nil
	})
	want := []state.BackupGap{
		{Cause: state.GapFiles, Name: "/srv", Service: "web", Target: "/srv", Pending: true},
		{Cause: state.GapImage, Name: "own:1", Service: "own", Pending: true, Err: "no space"},
		{Cause: state.GapImage, Name: "tool:1@" + imageID("b"), Service: "web", Pending: true},
	}
	if got := imageGaps(b, uses); !slices.Equal(got, want) {
		t.Errorf("the gaps are %+v", got)
	}
}

func TestMayRestoreImage(t *testing.T) {
	named := map[string]state.BackupImage{"own:1": {ID: imageID("0")}}
	v := viewWithImages(t, &state.Backups{Store: []byte("file"), Images: true, NamedImages: named})
	without := viewWithImages(t, nil)
	for letter, want := range map[string]bool{"0": true, "a": true, "c": false, "d": true, "e": true, "f": false} {
		if mayRestoreImage(v, imageID(letter)) != want || mayRestoreImage(without, imageID(letter)) {
			t.Errorf("image %s: want %t, and nothing without backups", letter, want)
		}
	}
}
