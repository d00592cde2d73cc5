package keeper

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/agent/snapshot"
	"github.com/meshswarm/meshswarm/state"
)

// oneImage is a swarm whose only image, web, has one layer with the text of its ID.
type oneImage struct {
	id     string
	err    error
	opened int
}

func (o *oneImage) ToBackUp(context.Context, state.View) map[string]string {
	return map[string]string{"web": o.id}
}

func (o *oneImage) Open(_ context.Context, id, _ string) (*snapshot.ImageReader, error) {
	o.opened++
	layer := snapshot.Layer{Digest: fmt.Sprintf("sha256:%x", sha256.Sum256([]byte(id))), Size: int64(len(id))}
	return &snapshot.ImageReader{
		ID: id, Root: id, Layers: []snapshot.Layer{layer}, Close: func() {},
		WriteLayer: func(_ context.Context, w io.Writer, _ string, _ int64) error {
			_, err := io.WriteString(w, id)
			return err
		},
	}, o.err
}

func TestImagesFollowTheBackups(t *testing.T) {
	l, now, images, dir := leader{state.New()}, time.Now(), &oneImage{id: "v1"}, filepath.Join(t.TempDir(), "store")
	k := &Keeper{Cluster: l, Images: images, Logger: slog.New(slog.DiscardHandler)}
	k.Write = func(_ state.View, _ []byte, w io.Writer) error {
		_, err := w.Write([]byte("backup"))
		return err
	}
	u := uploader{Keeper: k}
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	propose := func(action state.Action, c *state.Cluster) {
		op := state.Op{Action: action, Object: c, Expected: c.Modified}
		_, err := l.Propose(t.Context(), state.Batch{Ops: []state.Op{op}, Time: now})
		check(err)
	}
	objects := func(kind string) []string {
		names, _ := filepath.Glob(filepath.Join(dir, kind, "*", "*"))
		return names
	}
	lose := func(kind string) {
		check(os.RemoveAll(filepath.Join(dir, kind)))
		now = now.Add(checkImagesEvery)
	}
	file := []byte("key=AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA=\ndirectory=" + dir)
	store, err := snapshot.ParseOffSite(file)
	check(errors.Join(err, os.Mkdir(dir, 0o700)))
	propose(state.Create, &state.Cluster{
		ID: "c", Backups: &state.Backups{Store: file, Images: true},
	})
	for _, step := range []struct {
		name           string
		do             func()
		err            string // "" if the image is stored
		opened, layers int
	}{
		{"it is switched on", func() {}, "", 1, 1},
		{"a day passes", func() { now = now.Add(idleEvery) }, "", 0, 1},
		{"no node gives a new image", func() { images.id, images.err = "v2", errors.New("gone") }, "gone", 2, 1},
		{"its node is back", func() { images.err = nil }, "", 1, 2},
		{"a rollback", func() { images.id = "v1" }, "", 0, 2},
		{"the store is away", func() { images.id = "v3"; check(os.Rename(dir, dir+"-away")) }, "must exist", 0, 0},
		{"the store is back", func() { check(os.Rename(dir+"-away", dir)) }, "", 1, 3},
		{"the layers are deleted", func() { lose("layers") }, "", 1, 1},
		{"the lists are deleted", func() { lose("images") }, "", 1, 2},
		{"a day later", func() { now = now.Add(idleEvery) }, "", 0, 1},
		{"a drill", func() {
			c := l.store.View().Cluster().Clone()
			c.Spec.Labels = map[string]string{state.LabelRestored: "today"}
			c.Backups.NamedImages["web"] = state.BackupImage{ID: "v3"} // the backup is older than the upload
			propose(state.Update, c)
		}, "", 0, 1},
		{"a deploy in the drill", func() { images.id = "v4" }, "take-over", 0, 1},
	} {
		images.opened = 0
		step.do()
		for range 2 {
			now = now.Add(retryEvery)
			k.step(t.Context(), now)
			u.step(t.Context(), now)
		}
		got := l.store.View().Cluster().Backups.NamedImages["web"]
		if got.ID != images.id || got.Stored != (step.err == "") || !strings.Contains(got.Err, step.err) {
			t.Fatalf("%s: %+v", step.name, got)
		}
		if images.opened != step.opened || len(objects("layers")) != step.layers {
			t.Errorf("%s: read %d times, and the layers are %v", step.name, images.opened, objects("layers"))
		}
		if got.Stored {
			all, err := store.Backups(t.Context())
			check(err)
			named, err := store.Images(t.Context(), all[0])
			check(errors.Join(append(store.CheckImages(t.Context(), all[0], named), err)...))
			if len(named) != 1 || named[0].ID != images.id {
				t.Errorf("%s: the newest backup names %+v", step.name, named)
			}
		}
	}
}
