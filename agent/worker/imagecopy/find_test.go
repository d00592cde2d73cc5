package imagecopy

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/imagename"
)

func minute(n int) time.Time { return time.Date(2026, 1, 1, 0, n, 0, 0, time.UTC) }

func (w *world) recorded(name string) *state.Image {
	w.mu.Lock()
	defer w.mu.Unlock()
	var objects []state.Object
	for _, i := range w.records {
		objects = append(objects, i)
	}
	return state.New().View().With(objects).Image(name)
}

func (w *world) downNode(id string) (name string, isDown bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return "host of " + id, slices.Contains(w.down, id)
}

// record adds the record of an image that a node has made, and moves the tags to it.
func (w *world) record(node string, origin state.ImageOrigin, id string, at time.Time, tags ...string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	made := &state.Image{ID: id, Origin: origin, NodeID: node, At: at, Names: tags, Tags: map[string]time.Time{}}
	for _, tag := range tags {
		w.untagLocked(tag)
		made.Tags[tag] = at
	}
	w.records = append(w.records, made)
}

func (w *world) untagLocked(tag string) {
	for i, old := range w.records {
		w.records[i] = old.CloneObject().(*state.Image)
		delete(w.records[i].Tags, tag)
	}
}

// make gives the node's engine an image with a layer, as a build does, and returns its ID.
func (n *node) make(t *testing.T, layer string, at time.Time, tags ...string) string {
	id, data := built(t, layer)
	n.engine.add(id, data, tags...)
	n.engine.mu.Lock()
	defer n.engine.mu.Unlock()
	n.engine.tagged[id] = at
	return id
}

// TestTagMeansNewest: the first manager has an old image with the tag, and then something happens. All managers and a
// worker agree on what the tag means.
func TestTagMeansNewest(t *testing.T) {
	t.Parallel()
	const tag = "app:latest"
	for name, then := range map[string]func(t *testing.T, w *world, n []*node) (want string){
		"another manager builds": func(t *testing.T, w *world, n []*node) string {
			id := n[1].make(t, "new", minute(2), tag)
			w.record("n1", state.ImageBuilt, id, minute(2), tag)
			return id
		},
		"its clock is behind": func(t *testing.T, w *world, n []*node) string {
			id := n[1].make(t, "new", minute(0), tag)
			w.record("n1", state.ImageBuilt, id, minute(0), tag)
			return id
		},
		"docker build on another manager": func(t *testing.T, _ *world, n []*node) string {
			return n[2].make(t, "new", minute(2), tag)
		},
		"docker build, and then the swarm's": func(t *testing.T, w *world, n []*node) string {
			n[2].make(t, "by hand", minute(2), tag)
			id := n[1].make(t, "new", minute(3), tag)
			w.record("n1", state.ImageBuilt, id, minute(3), tag)
			return id
		},
		"a rollback copies the old image later": func(t *testing.T, w *world, n []*node) string {
			old := n[0].engine.has(tag)
			id := n[1].make(t, "new", minute(2), tag)
			w.record("n1", state.ImageBuilt, id, minute(2), tag)
			n[2].engine.tagged[old] = minute(3)
			if _, err := n[2].Copy(t.Context(), old, tag+"@"+old, silent); err != nil {
				t.Fatal(err)
			}
			return id
		},
		"the swarm keeps no records yet": func(t *testing.T, w *world, n []*node) string {
			w.records = nil
			return n[1].make(t, "new", minute(2), tag)
		},
	} {
		t.Run(name, func(t *testing.T) {
			w, n := newWorld(t, 3, 1)
			w.runs["n3 "+tag] = true
			w.record("n0", state.ImageBuilt, n[0].make(t, "old", minute(1), tag), minute(1), tag)
			want := then(t, w, n)
			for i, manager := range n[:3] {
				if d, err := manager.Describe(t.Context(), tag); err != nil || d.Descriptor.Digest.String() != want {
					t.Errorf("manager %d: %s, %v, want %s", i, d.Descriptor.Digest, err, want)
				}
			}
			if found, err := n[3].Find(t.Context(), tag); err != nil || found.ID != want {
				t.Errorf("the worker: %s, %v, want %s", found.ID, err, want)
			}
		})
	}
}

// A deploy builds again what `docker compose build` has made on a manager, and not what a user has loaded.
func TestDescribeImageOfEngine(t *testing.T) {
	t.Parallel()
	w, n := newWorld(t, 1, 0)
	n[0].make(t, "built", minute(1), "built:1")
	w.record("n0", state.ImageLoaded, n[0].make(t, "loaded", minute(1), "loaded:1"), minute(1), "loaded:1")

	for tag, want := range map[string]bool{"built:1": true, "loaded:1": false} {
		d, err := n[0].Describe(t.Context(), tag)
		if got := d.Descriptor.Annotations[api.AnnotationOfEngine] != ""; err != nil || got != want {
			t.Errorf("%s counts as made on the engine: %t, %v, want %t", tag, got, err, want)
		}
	}
}

// A tag never falls back to an older image because the newest is out of reach.
func TestNewestOutOfReach(t *testing.T) {
	t.Parallel()
	const tag = "app:latest"
	w, n := newWorld(t, 2, 1)
	n[0].make(t, "old", minute(1), tag)
	id := n[1].make(t, "new", minute(2), tag)
	unique, _ := imagename.Unique(tag, id)
	w.record("n1", state.ImageDeployBuilt, id, minute(2), tag, unique)
	w.runs["n2 "+unique] = true
	check := func(when, name, wantLost string, wantErr error) {
		t.Helper()
		d, err := n[0].Describe(t.Context(), name)
		isNewest := d.Descriptor.Digest.String() == id && Described(d.Descriptor).Unpushed
		if !errors.Is(err, wantErr) || isNewest != (err == nil) ||
			d.Descriptor.Annotations[api.AnnotationLost] != wantLost {
			t.Errorf("%s, %s: %+v, %v", when, name, d.Descriptor, err)
		}
	}
	n[1].stop()
	check("its manager is silent", tag, "", nil)
	check("its manager is silent", unique, "", nil)

	w.mu.Lock()
	w.down = []string{"n1"}
	w.mu.Unlock()
	check("its manager is down", tag, "host of n1", nil)
	check("its manager is down", unique, "", ErrNowhere)
	if found, err := n[2].Find(t.Context(), unique); err != nil || !found.Unpushed {
		t.Errorf("a task would ask a registry: %+v, %v", found, err)
	}

	n[2].make(t, "new", minute(2))
	check("a worker has it", tag, "", nil)
	check("a worker has it", unique, "", nil)
}

// A build on any manager starts from the shared image, until the sharing has ended on any.
func TestProvideSharedImage(t *testing.T) {
	t.Parallel()
	const tag = "shared.meshswarm.alt/base.alt:1"
	w, n := newWorld(t, 2, 0)
	for i, layer := range []string{"first", "second"} {
		id := n[0].make(t, layer, minute(i), tag, "base:1")
		w.record("n0", state.ImageLoaded, id, minute(i), tag)
		if err := n[1].Provide(t.Context(), tag); err != nil || n[1].engine.has(tag) != id {
			t.Fatalf("the %s image: the tag means %q, %v", layer, n[1].engine.has(tag), err)
		}
	}
	w.mu.Lock()
	w.untagLocked(tag)
	w.mu.Unlock()
	for i, manager := range n {
		if _, err := manager.Describe(t.Context(), tag); !errors.Is(err, ErrNowhere) {
			t.Errorf("manager %d still offers it: %v", i, err)
		}
		if err := manager.Collect(t.Context(), false, time.Now()); err != nil || manager.engine.has(tag) != "" {
			t.Errorf("the builder of manager %d still finds it: %v", i, err)
		}
	}
}

// TestCollectBuildsOfDeploys: an image that a deploy has built goes, unless it is also a user's.
func TestCollectBuildsOfDeploys(t *testing.T) {
	t.Parallel()
	const tag, never = "shop-web:latest", 100 * time.Hour
	for name, tt := range map[string]struct {
		origin   state.ImageOrigin
		moreTags []string
		deployed bool
		goesAt   time.Duration
	}{
		"it has left the history":   {origin: state.ImageDeployBuilt, deployed: true, goesAt: keepIfTight},
		"its deploy is on its way":  {origin: state.ImageDeployBuilt, goesAt: keepBuilt},
		"a user has built it, too":  {origin: state.ImageBuilt, deployed: true, goesAt: never},
		"a user has loaded it":      {origin: state.ImageLoaded, deployed: true, goesAt: never},
		"docker tag has given more": {origin: state.ImageDeployBuilt, moreTags: []string{"mine:1"}, goesAt: never},
	} {
		t.Run(name, func(t *testing.T) {
			w, n := newWorld(t, 1, 0)
			id := n[0].make(t, "layer", minute(1), append(tt.moreTags, tag)...)
			w.record("n0", tt.origin, id, minute(1), tag)
			now := time.Now()
			w.records[0].Deployed = tt.deployed
			for _, after := range []time.Duration{0, keepIfTight, keepBuilt, keepUnneeded} {
				n[0].cfg.Fetched.unneeded = nil // the node restarts
				if err := n[0].Collect(t.Context(), true, now.Add(after)); err != nil {
					t.Fatal(err)
				}
				if gone := n[0].engine.has(id) == ""; gone != (after >= tt.goesAt) {
					t.Errorf("after %v: removed is %t", after, gone)
				}
			}
		})
	}
}
