package imagecopy

import (
	"context"
	"errors"
	"io"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/snapshot"
	"github.com/meshswarm/meshswarm/state"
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

func (w *world) offSite(_ context.Context, id string) (*snapshot.ImageReader, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.stored == nil {
		return nil, snapshot.ErrNoImage
	}
	return w.stored.Open(id)
}

// After a recovery, a manager and a worker get an image that no node has, and find it by its name and former ID.
func TestCopyFromBackup(t *testing.T) {
	acrossEngines(t, func(t *testing.T, s *snapshot.ImageStore, id string, restorer func(*node)) {
		w, nodes := newWorld(t, 1, 2)
		w.stored = s
		nodes[2].staging.free = func(string) (int64, error) { return 0, nil } // it gets the whole archive
		for i, n := range slices.Backward(nodes) {
			restorer(n)
			name := "shop:1@" + id
			own := must(n.Copy(t.Context(), id, name, silent))
			if _, got := (fakeStore{engine: n.engine}).layers(own); !slices.Equal(got, storedLayers) {
				t.Errorf("node %d has the layers %q", i, got)
			}
			for _, ref := range []string{name, id, "shop:1"} {
				if found, _, err := Lookup(t.Context(), n.engine, ref); err != nil || found.ID != own {
					t.Errorf("on node %d, %s is %q: %v", i, ref, found.ID, err)
				}
			}
			n.stop() // so that the next one needs the backup, too
		}
	})
}

func TestCopyFromBackupFails(t *testing.T) {
	_, former := newWorld(t, 1, 0)
	id, data := layered(storedLayers...)
	former[0].engine.add(id, data)
	store := former[0].backUp(t, id)
	wrongLayers := must(store.Open(id))
	wrongLayers.WriteLayer = func(context.Context, io.Writer, string, int64) error { return snapshot.ErrDamaged }
	for want, c := range map[string]struct {
		r   *snapshot.ImageReader
		err error
	}{
		ErrNowhere.Error():       {err: snapshot.ErrNoImage},
		"has it, and its upload": {err: snapshot.ErrNotUploaded},
		"the managers' logs":     {err: errors.New("GET https://secret.example: 403")},
		"backup":                 {r: wrongLayers},
	} {
		_, nodes := newWorld(t, 1, 1)
		nodes[0].cfg.OffSite = func(context.Context, string) (*snapshot.ImageReader, error) { return c.r, c.err }
		for i, n := range nodes {
			_, err := n.Copy(t.Context(), id, "shop:1", silent)
			if err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "secret") {
				t.Errorf("node %d: want an error with %q: %v", i, want, err)
			}
			if n.engine.has(id) != "" {
				t.Errorf("%s: node %d has the image", want, i)
			}
		}
	}
}

// An image that `docker build` has made on a lost manager has no record that says so. The backup knows its ID.
func TestFindInBackup(t *testing.T) {
	w, n := newWorld(t, 1, 1)
	id, _ := layered("layer")
	w.runs["n1 shop:1"], w.runs["n1 redis:7"] = true, true
	n[0].cfg.BackupID = func(name string) string { return map[string]string{"shop:1": id}[name] }
	if found, err := n[1].Find(t.Context(), "shop:1"); err != nil || found.ID != id || !found.Local {
		t.Errorf("found %+v: %v", found, err)
	}
	if _, err := n[1].Find(t.Context(), "redis:7"); !errors.Is(err, ErrNowhere) {
		t.Errorf("another name: %v", err)
	}
	newer, data := layered("newer")
	n[0].engine.add(newer, data, "shop:1")
	if found, _ := n[1].Find(t.Context(), "shop:1"); found.ID != newer {
		t.Errorf("after another build, the name means %s", found.ID)
	}
}

// After a recovery, a rollback learns that the backups have a build. Its tag stays without an image, so that a deploy
// builds it again.
func TestDescribeFromBackup(t *testing.T) {
	_, former := newWorld(t, 1, 0)
	id, data := layered(storedLayers...)
	former[0].engine.add(id, data)
	w, n := newWorld(t, 1, 0)
	w.record("lost", state.ImageDeployBuilt, id, time.Now(), "shop:1")
	if _, err := n[0].Describe(t.Context(), "shop:1@"+id); !errors.Is(err, ErrNowhere) {
		t.Errorf("without a backup: %v", err)
	}
	w.stored = former[0].backUp(t, id)
	d, err := n[0].Describe(t.Context(), "shop:1@"+id)
	if err != nil || Described(d.Descriptor).ID != id || d.Descriptor.Annotations[api.AnnotationOffSite] == "" {
		t.Errorf("with a backup: %+v, %v", d.Descriptor, err)
	}
	if _, err := n[0].Describe(t.Context(), "shop:1"); !errors.Is(err, ErrNowhere) {
		t.Errorf("the tag: %v", err)
	}
}
