package imagecopy

import (
	"context"
	"maps"
	"testing"
	"time"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/events"
	dockerimage "github.com/docker/docker/api/types/image"
)

func (e *fakeEngine) ImageList(context.Context, dockerimage.ListOptions) (list []dockerimage.Summary, err error) {
	for _, id := range e.all() {
		i, _ := e.ImageInspect(context.Background(), id)
		list = append(list, dockerimage.Summary{ID: id, RepoTags: i.RepoTags})
	}
	return list, nil
}

func (e *fakeEngine) ImageRemove(
	_ context.Context, name string, _ dockerimage.RemoveOptions,
) ([]dockerimage.DeleteResponse, error) {
	e.mu.Lock()
	defer e.mu.Unlock()
	delete(e.images, name)
	maps.DeleteFunc(e.tags, func(tag, id string) bool { return tag == name || id == name })
	return nil, nil
}

func (e *fakeEngine) ContainerList(context.Context, container.ListOptions) ([]container.Summary, error) {
	return []container.Summary{{ImageID: e.inUse}}, nil
}

func (e *fakeEngine) Events(ctx context.Context, _ events.ListOptions) (<-chan events.Message, <-chan error) {
	ended := make(chan error, 1)
	context.AfterFunc(ctx, func() { ended <- ctx.Err() })
	return e.events, ended
}

// TestCollect: a worker has copied an image, and then something happens.
func TestCollect(t *testing.T) {
	t.Parallel()
	id, data := built(t, "layer", "shop:1")
	need := func(name string) func(*world, []*node) {
		return func(w *world, _ []*node) {
			w.mu.Lock()
			defer w.mu.Unlock()
			w.specs = []string{"other:1", name}
		}
	}
	labelled := func(_ *world, n []*node) { n[1].cfg.Fetched.Label = "all=of-them" }
	copiedAgain := func(w *world, n []*node) {
		if _, err := n[1].Copy(w.t.Context(), id, "worker:1", silent); err != nil {
			w.t.Error(err)
		}
	}
	loaded := func(ago time.Duration) func(*world, []*node) {
		return func(_ *world, n []*node) {
			n[1].engine.events <- events.Message{
				Action: events.ActionLoad, Actor: events.Actor{ID: id}, TimeNano: time.Now().Add(-ago).UnixNano(),
			}
			n[1].engine.events <- events.Message{} // the first one has been handled
		}
	}
	for name, tt := range map[string]struct {
		hadIt, roomy, removed bool
		after                 time.Duration
		then                  func(*world, []*node)
	}{
		"the disk is nearly full":   {removed: true, then: need("shop:2")},
		"there is room":             {roomy: true},
		"there is room, a day on":   {roomy: true, after: keepUnneeded, removed: true},
		"a spec has its digest":     {then: need("renamed:7@" + id)},
		"a spec has its name":       {then: need("docker.io/library/shop:1")},
		"a user had loaded it":      {hadIt: true},
		"it has the label":          {hadIt: true, then: labelled, removed: true},
		"a user has loaded it too":  {then: loaded(0)},
		"the copy's event is late":  {then: loaded(time.Hour), removed: true},
		"two services had it":       {then: copiedAgain, removed: true},
		"a user has tagged it":      {then: func(_ *world, n []*node) { n[1].engine.add(id, data, "mine:1") }},
		"somebody has a container":  {then: func(_ *world, n []*node) { n[1].engine.inUse = id }},
		"the manager does not tell": {then: func(_ *world, n []*node) { n[0].stop() }},
	} {
		t.Run(name, func(t *testing.T) {
			w, n := newWorld(t, 1, 1)
			n[0].engine.add(id, data, "shop:1")
			if tt.hadIt {
				n[1].engine.add(id, data)
			}
			if _, err := n[1].Copy(t.Context(), id, "shop:1@"+id, silent); err != nil {
				t.Fatal(err)
			}
			if tt.then != nil {
				tt.then(w, n)
			}
			for _, after := range []time.Duration{0, keepIfTight + tt.after} {
				for _, n := range n {
					if err := n.Collect(t.Context(), !tt.roomy, time.Now().Add(after)); err != nil {
						t.Fatal(err)
					}
				}
				if gone := n[1].engine.has(id) == ""; gone != (tt.removed && after > 0) {
					t.Errorf("after %v: removed is %t", after, gone)
				}
			}
			if n[0].engine.has("shop:1") == "" {
				t.Error("the manager's own image was removed")
			}
		})
	}
}

// Deployers cannot remove their images, so the node does, but not before their deploy has had time to use them.
func TestCollectImagesOfDeployers(t *testing.T) {
	t.Parallel()
	const own = "meshswarm.alt/shop/web.alt:1"
	id, data := built(t, "layer", own)
	for name, tt := range map[string]struct {
		tags, specs []string
		removed     bool
	}{
		"nothing needs it":       {tags: []string{own}, removed: true},
		"a spec has it":          {tags: []string{own}, specs: []string{own}},
		"an admin has tagged it": {tags: []string{own, "web:1"}},
		"an admin has shared it": {tags: []string{"shared.meshswarm.alt/web.alt:1"}},
	} {
		t.Run(name, func(t *testing.T) {
			w, n := newWorld(t, 1, 0)
			w.mu.Lock()
			w.specs = tt.specs
			w.mu.Unlock()
			n[0].engine.add(id, data, tt.tags...)
			now := time.Now()
			for _, after := range []time.Duration{0, keepIfTight, keepBuilt} {
				if err := n[0].Collect(t.Context(), true, now.Add(after)); err != nil {
					t.Fatal(err)
				}
				if gone := n[0].engine.has(id) == ""; gone != (tt.removed && after == keepBuilt) {
					t.Errorf("after %v: removed is %t", after, gone)
				}
			}
		})
	}
}

func TestKey(t *testing.T) {
	digest := "sha256:" + hashOf("x")
	for name, want := range map[string]string{
		"shop": "shop:latest", "localhost/shop:1": "shop:1", "shop:1@" + digest: digest, digest: digest,
		digestTag(digest): digest, "localhost/" + digestTag(digest): digest, "copy:1": "copy:1",
	} {
		if got := Key(name); got != want {
			t.Errorf("%s: got %s, want %s", name, got, want)
		}
	}
}
