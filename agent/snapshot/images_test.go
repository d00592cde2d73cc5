package snapshot

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
)

// imageWorld is an off-site store with the backups of one swarm.
type imageWorld struct {
	*testing.T
	*OffSite
	dir   string
	now   time.Time
	begun Uploads
}

func newImageWorld(t *testing.T) *imageWorld {
	dir := t.TempDir()
	return &imageWorld{t, offSiteIn(t, dir), dir, time.Date(2027, 1, 4, 12, 0, 0, 0, time.UTC), Uploads{}}
}

func imageOf(id string, layers ...string) *ImageReader {
	r, content := &ImageReader{ID: id, Root: id, Documents: [][]byte{[]byte(id)}}, map[string]string{}
	for _, l := range layers {
		digest := fmt.Sprintf("sha256:%x", sha256.Sum256([]byte(l)))
		content[digest] = l
		r.Layers = append(r.Layers, Layer{Digest: digest, Size: int64(len(l))})
	}
	r.WriteLayer = func(_ context.Context, w io.Writer, digest string, _ int64) error {
		_, err := io.WriteString(w, content[digest])
		return err
	}
	return r
}

// backUp makes a backup that names images, a minute after the last.
func (w *imageWorld) backUp(ids ...string) Backup {
	w.Helper()
	var images []Image
	for _, id := range ids {
		images = append(images, Image{ID: id, Names: []string{"name-of-" + id}})
	}
	w.now = w.now.Add(time.Minute)
	check(w.T, w.PutBackupWithImages(w.Context(), "swarm", w.now, []byte("state"), images))
	all, err := w.Backups(w.Context())
	check(w.T, err)
	return all[0]
}

func (w *imageWorld) open() *ImageStore {
	w.Helper()
	s, err := w.OpenImages(w.Context(), "swarm")
	check(w.T, err)
	return s
}

func (w *imageWorld) put(r *ImageReader) error { return w.open().Put(w.Context(), r, w.begun, w.now) }

func (w *imageWorld) prune() error { return w.open().Prune(w.Context(), w.begun, w.now) }

func (w *imageWorld) objects(kind string) []string {
	names, _ := filepath.Glob(filepath.Join(w.dir, kind, "*", "*"))
	return names
}

// verify returns what is wrong with a backup's images.
func (w *imageWorld) verify(b Backup) error {
	images, err := w.Images(w.Context(), b)
	return errors.Join(append(w.CheckImages(w.Context(), b, images), err)...)
}

var twoParts = strings.Repeat("a line of the base\n", layerPart/15)

func TestImagesShareLayers(t *testing.T) {
	w := newImageWorld(t)
	first := w.backUp("v1")
	if err := w.verify(first); !errors.Is(err, ErrNotUploaded) {
		t.Errorf("before the upload: %v", err)
	}
	check(t, w.put(imageOf("v1", twoParts, "", "one")))
	second := w.backUp("v1", "v2")
	check(t, w.put(imageOf("v2", twoParts, "two")))
	check(t, errors.Join(w.verify(first), w.verify(second), w.verify(w.backUp("v2"))))
	if got := w.objects("layers"); len(got) != 4 {
		t.Errorf("the layers are in %v", got)
	}
	for _, name := range append(w.objects("layers"), w.objects("images")...) {
		stored, _ := os.ReadFile(name)
		object, _ := filepath.Rel(w.dir, name)
		if bytes.Contains(stored, []byte("name-of")) || w.sealer.open(stored, object) != nil {
			t.Errorf("%s is readable without the key of images", object)
		}
	}
	r, err := w.open().Open("v1")
	check(t, err)
	for _, offset := range []int{0, 7, layerPart, layerPart + 7, len(twoParts)} {
		var got strings.Builder
		check(t, r.WriteLayer(t.Context(), &got, r.Layers[0].Digest, int64(offset)))
		if got.String() != twoParts[offset:] || !slices.Equal(r.Names, []string{"name-of-v1"}) {
			t.Errorf("%v has %d bytes from %d on", r.Names, got.Len(), offset)
		}
	}
}

func TestDamagedImagesAreNamed(t *testing.T) {
	w := newImageWorld(t)
	b := w.backUp("v1")
	check(t, w.put(imageOf("v1", twoParts, "one")))
	all := append(w.objects("layers"), w.objects("images")...)
	for i, name := range all {
		whole, _ := os.ReadFile(name)
		other, _ := os.ReadFile(all[(i+1)%len(all)])
		for _, content := range [][]byte{nil, {}, whole[:len(whole)-1], other} {
			want := error(ErrDamaged)
			check(t, os.WriteFile(name, content, 0o600))
			if content == nil {
				want = fs.ErrNotExist
				check(t, os.Remove(name))
			}
			if err := w.verify(b); !errors.Is(err, want) || !strings.Contains(err.Error(), filepath.Base(name)) {
				t.Errorf("%s with %d bytes: %v", name, len(content), err)
			}
		}
		check(t, os.WriteFile(name, whole, 0o600))
	}
	check(t, os.Remove(all[0]))
	if _, whole := w.open().Find("v1"); whole {
		t.Error("an image without a part counts as whole")
	}
	if _, err := w.open().Open("v1"); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("an image without a part is opened: %v", err)
	}
	check(t, w.put(imageOf("v1", twoParts, "one")))
	check(t, w.verify(b))
	if got := w.objects("layers"); len(got) != 3 {
		t.Errorf("after the repair, the layers are in %v", got)
	}
}

// Each backup has a new image. All that the retained backups name stays, and nothing else does for long.
func TestImagesStayWithTheirBackups(t *testing.T) {
	w := newImageWorld(t)
	for i := range 30 {
		id := fmt.Sprint("v", i)
		w.now = w.now.Add(9 * time.Hour)
		w.backUp(id)
		check(t, errors.Join(w.put(imageOf(id, "base", id)), w.prune()))
		all, err := w.Backups(t.Context())
		check(t, err)
		for _, b := range all {
			check(t, w.verify(b))
		}
		if lists, layers := len(w.objects("images")), len(w.objects("layers")); lists != len(all) || layers != lists+1 {
			t.Fatalf("%d backups have %d lists and %d layers", len(all), lists, layers)
		}
	}
	check(t, os.WriteFile(w.objects("images")[1], []byte("damaged"), 0o600))
	before := w.objects("layers")
	if err := w.prune(); !errors.Is(err, ErrDamaged) || !slices.Equal(w.objects("layers"), before) {
		t.Errorf("pruning with a damaged list: %v", err)
	}
}

// While a new image does not arrive, further backups must not push out the one that a recovery could run.
func TestLastCompleteBackupStays(t *testing.T) {
	w := newImageWorld(t)
	w.backUp("v1")
	check(t, w.put(imageOf("v1", "one")))
	complete := w.backUp("v1")
	isRetained := func() bool {
		check(t, w.prune())
		all, err := w.Backups(t.Context())
		check(t, err)
		return slices.Contains(all, complete) && w.verify(complete) == nil
	}
	for range 20 {
		w.now = w.now.Add(13 * time.Hour)
		w.backUp("v2")
	}
	if !isRetained() {
		t.Fatal("no backup has all of its images")
	}
	check(t, w.put(imageOf("v2", "two")))
	w.backUp("v2")
	if isRetained() || len(w.objects("layers")) != 1 {
		t.Errorf("after the upload, the old backup stays, or its layer: %v", w.objects("layers"))
	}
}

// A former leader prunes late, with what it had read, or while its successor uploads.
func TestPruningMissesUploads(t *testing.T) {
	w := newImageWorld(t)
	w.backUp("old")
	check(t, w.put(imageOf("old", "base")))
	w.now = w.now.Add(30 * 24 * time.Hour)
	for range 12 {
		w.now = w.now.Add(24 * time.Hour)
		w.backUp()
	}
	former := w.open()
	b, again := w.backUp("old"), imageOf("old", "base", "top")
	write := again.WriteLayer
	again.WriteLayer = func(ctx context.Context, to io.Writer, digest string, offset int64) error {
		if digest != again.Layers[1].Digest {
			return write(ctx, to, digest, offset)
		}
		return errors.Join(former.Prune(ctx, nil, w.now), w.open().Prune(ctx, nil, w.now), write(ctx, to, digest, 0))
	}
	check(t, errors.Join(w.put(again), w.verify(b)))
	if got := w.objects("layers"); len(got) != 2 {
		t.Errorf("the layers are in %v", got)
	}
}

func TestImageUploadResumes(t *testing.T) {
	w := newImageWorld(t)
	b, r := w.backUp("v1"), imageOf("v1", twoParts)
	giving := func(content string) *ImageReader {
		return &ImageReader{Image: r.Image, WriteLayer: func(_ context.Context, w io.Writer, _ string, _ int64) error {
			_, err := io.WriteString(w, content)
			return err
		}}
	}
	if err := w.put(giving("x" + twoParts[1:])); err == nil || len(w.objects("layers")) > 0 {
		t.Fatalf("a wrong layer: %v, in %v", err, w.objects("layers"))
	}
	if err := w.put(giving(twoParts[:layerPart+1])); err == nil || !errors.Is(w.verify(b), ErrNotUploaded) {
		t.Fatalf("half a layer: %v", err)
	}
	first := w.objects("layers")[0]
	before, _ := os.ReadFile(first)
	w.now = w.now.Add(2 * layerGrace)
	check(t, errors.Join(w.prune(), w.put(r), w.verify(b)))
	if after, _ := os.ReadFile(first); !bytes.Equal(before, after) || len(w.begun) > 0 {
		t.Errorf("the first part was sent again, or %v is left", w.begun)
	}
}
