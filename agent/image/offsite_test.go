package image

import (
	"slices"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/internal/snapshot"
)

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

// backUp returns a new off-site store with an image that a node has read.
func (n *node) backUp(t *testing.T, id string) *snapshot.ImageStore {
	t.Helper()
	ctx, file := t.Context(), "key=AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA=\ndirectory="+t.TempDir()
	o := must(snapshot.ParseOffSite([]byte(file)))
	if err := o.PutBackupWithImages(ctx, "swarm", time.Now(), []byte("state"), []snapshot.Image{{ID: id}}); err != nil {
		t.Fatal(err)
	}
	r := must(n.Open(ctx, id, ""))
	defer r.Close()
	if err := must(o.OpenImages(ctx, "swarm")).Put(ctx, r, snapshot.Uploads{}, time.Now()); err != nil {
		t.Fatal(err)
	}
	return must(o.OpenImages(ctx, "swarm"))
}

// acrossEngines runs a test for each kind of engine that builds an image, that backs it up, and that restores it.
func acrossEngines(t *testing.T, test func(t *testing.T, s *snapshot.ImageStore, id string, restorer func(*node))) {
	kinds := map[string]func(*node){
		"classic": func(*node) {}, "built-in": withStore, "containerd": func(n *node) { n.engine.containerd = true },
	}
	for builderKind, builder := range kinds {
		for leaderKind, leader := range kinds {
			_, n := newWorld(t, 2, 0)
			builder(n[0])
			leader(n[1])
			id, data := layered(storedLayers...)
			if n[0].engine.containerd {
				id, data = layeredOCI(storedLayers...)
			}
			n[0].engine.add(id, data)
			store := n[1].backUp(t, id)
			for kind, restorer := range kinds {
				t.Run(builderKind+"/"+leaderKind+"/"+kind, func(t *testing.T) { test(t, store, id, restorer) })
			}
		}
	}
}

var storedLayers = []string{"the base", "twice", "twice", "the top"}

func TestLoad(t *testing.T) {
	acrossEngines(t, func(t *testing.T, s *snapshot.ImageStore, id string, restorer func(*node)) {
		n := &node{Exchange: &Exchange{}, engine: newFakeEngine()}
		restorer(n)
		own := must(Load(t.Context(), n.engine, must(s.Open(id))))
		if _, got := (fakeStore{engine: n.engine}).layers(own); !slices.Equal(got, storedLayers) {
			t.Errorf("the engine has the layers %q", got)
		}
	})
}
