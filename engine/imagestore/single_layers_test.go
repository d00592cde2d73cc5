package imagestore

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/docker/docker/pkg/jsonmessage"
	"github.com/google/go-cmp/cmp"
	"github.com/opencontainers/go-digest"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"
	"golang.org/x/sys/unix"

	"github.com/meshswarm/meshswarm/engine/userns"
	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
)

// loadUpper loads an archive in which the lowest layers of an image are empty. It returns how many layers were read.
func loadUpper(t testing.TB, s *Store, image builtImage, omitted int) (read int, err error) {
	t.Helper()
	files, saved := []file{text("config", string(image.config))}, savedImage{Config: "config"}
	for i, layer := range image.layers {
		if i < omitted {
			layer = nil
		}
		saved.Layers = append(saved.Layers, fmt.Sprint(i))
		files = append(files, text(fmt.Sprint(i), string(layer)))
	}
	files = append(files, text("manifest.json", string(encoded(t, []savedImage{saved}))))
	_, err = s.Load(t.Context(), bytes.NewReader(archived(t, files...)), func(m jsonmessage.JSONMessage) {
		if m.Status == "Loading layer" {
			read++
		}
	})
	return read, err
}

// checkImage compares an image's files with those that its layers give when they are applied at once.
func checkImage(t *testing.T, s *Store, image builtImage, layers ...[]file) {
	t.Helper()
	f, err := os.Create(filepath.Join(t.TempDir(), "root"))
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	want := newTree(newEROFS(f, s.room))
	for _, layer := range layers {
		err = errors.Join(err, want.apply(t.Context(), bytes.NewReader(archived(t, layer...))))
	}
	if err := errors.Join(err, want.addMountPoints(), want.out.finish(want.root, want.files)); err != nil {
		t.Fatal(err)
	}
	if diff := cmp.Diff(listed(t, f.Name()), listed(t, rootOf(t, s, image.id()))); diff != "" {
		t.Errorf("%.2000s", diff)
	}
	if found := s.check(t.Context(), s.images[image.id()], round{}); found != nil {
		t.Error(found.cause)
	}
}

// Each version of an image costs only its new layer, and outlives the version that it took the others from. The new
// layers replace files that later versions need again.
func TestLoadOfUpperLayers(t *testing.T) {
	base := []file{dir("etc/"), text("etc/conf", "base"), text("large", noise(minCheckpoint)), text("a", "a")}
	inBothForms(t, func(t *testing.T, s *Store) {
		var previous string
		for i, top := range [][]file{
			{text("etc/conf", "first"), text(".wh.large", "")},
			{text("app", "second"), hardlink("b", "a")},
			{text("etc/.wh..wh..opq", "")},
			{text("app", "fourth")},
		} {
			image := built(t, runtime.GOARCH, base, top)
			read, err := loadUpper(t, s, image, min(i, 1))
			if err != nil || (i > 0 && read != 1) {
				t.Fatalf("version %d: %d layers were read: %v", i, read, err)
			}
			if previous != "" {
				if _, err := s.Remove(previous, false); err != nil {
					t.Fatal(err)
				}
			}
			checkImage(t, s, image, base, top)
			previous = image.id().String()
		}
		other := built(t, runtime.GOARCH, []file{text("another", "base")}, one)
		if _, err := loadUpper(t, s, other, 1); err == nil || len(s.List()) != 1 {
			t.Errorf("an archive without a layer that the store lacks: %v", err)
		}
	})
}

// Whatever the layers do, an image that begins at a checkpoint has the same files as one that does not.
func TestCheckpoints(t *testing.T) {
	set(t, &openingTime, 0)
	s, r := open(t), rand.New(rand.NewPCG(1, 2))
	valid := func(below ...[]file) []file {
		for {
			layer := randomLayer(r, "/outside")
			if _, err := merged(t, append(below, layer)...); err == nil {
				return layer
			}
		}
	}
	small := valid()
	base := append([]file{text("large", noise(minCheckpoint))}, small...)
	for i := range 6 {
		top := valid(small)
		image := built(t, runtime.GOARCH, base, top)
		if read, err := loadUpper(t, s, image, min(i, 1)); err != nil || (i > 0 && read > 1) {
			t.Fatalf("version %d: %d layers were read: %v", i, read, err)
		}
		checkImage(t, s, image, base, top)
	}
}

// A new version takes the root file system of one that nobody has open or is about to open. That one gets a file again
// when it is needed.
func TestRecycling(t *testing.T) {
	s, base := open(t), []file{text("large", noise(minCheckpoint)), text("app", "none")}
	var versions []builtImage
	top := func(i int) []file { return []file{text("app", fmt.Sprint("version ", i))} }
	next := func() (roots int) {
		i := len(versions)
		versions = append(versions, built(t, runtime.GOARCH, base, top(i)))
		if _, err := loadUpper(t, s, versions[i], min(i, 1)); err != nil {
			t.Fatal(err)
		}
		return len(s.contents(rootsDir))
	}
	next()
	running, err := os.Open(rootOf(t, s, versions[0].id()))
	if err != nil {
		t.Fatal(err)
	}
	defer running.Close()
	if _, err := unix.FcntlInt(running.Fd(), unix.F_SETLEASE, unix.F_RDLCK); errors.Is(err, unix.EINVAL) {
		skiptest.Lacks(t, "the file system has no leases")
	}
	_, _ = unix.FcntlInt(running.Fd(), unix.F_SETLEASE, unix.F_UNLCK)
	set(t, &openingTime, 0)
	if roots := next(); roots != 2 {
		t.Errorf("%d root file systems, although the first is open", roots)
	}
	if roots := next(); roots != 2 || !exists(running.Name()) {
		t.Errorf("%d root file systems, although the second was idle", roots)
	}
	set(t, &openingTime, time.Hour)
	if roots := next(); roots != 3 {
		t.Errorf("%d root file systems, although the third is about to be opened", roots)
	}
	set(t, &openingTime, 0)
	for i, image := range versions {
		checkImage(t, s, image, base, top(i))
	}
}

// Version 0.4 copies the table of checkpoints into a file whose blocks it then changes.
func TestCheckpointsOfAnotherFile(t *testing.T) {
	s := open(t)
	image := built(t, runtime.GOARCH, []file{text("large", noise(minCheckpoint))}, one)
	loaded(t, s, image)
	root := rootOf(t, s, image.id())
	if len(s.checkpointRoots()) != 1 {
		t.Fatal("the image has no checkpoint")
	}
	derived := strings.Replace(root, fmt.Sprintf("%x", chainOf(root)), strings.Repeat("1", 64), 1)
	if err := os.Rename(root, derived); err != nil {
		t.Fatal(err)
	}
	if found := s.checkpointRoots(); len(found) > 0 {
		t.Errorf("found %v", found)
	}
}

func TestSingleLayers(t *testing.T) {
	layers := [][]file{one, {text("app", "the program")}}
	inBothForms(t, func(t *testing.T, s *Store) {
		image := built(t, runtime.GOARCH, layers...)
		id := loaded(t, s, image)
		config, sizes, err := s.Layers(t.Context(), id)
		if err != nil || !bytes.Equal(config, image.config) || len(sizes) != len(layers) {
			t.Fatalf("%s, %v, %v", config, sizes, err)
		}
		for i, layer := range layers {
			var got bytes.Buffer
			want := archived(t, layer...)
			err := s.WriteLayer(t.Context(), &got, id, digest.FromBytes(want).String())
			if err != nil || !bytes.Equal(got.Bytes(), want) || sizes[i] != int64(len(want)) {
				t.Errorf("layer %d: %d bytes, a size of %d, not %d: %v", i, got.Len(), sizes[i], len(want), err)
			}
		}
		foreign := []file{text("secret", "of another image")}
		loaded(t, s, built(t, runtime.GOARCH, foreign))
		if s.WriteLayer(t.Context(), io.Discard, id, digest.FromBytes(archived(t, foreign...)).String()) == nil {
			t.Error("the layer of another image was written")
		}
	})
}

// BenchmarkNextVersion loads an image of 350 MB in 14,000 files, and then versions of it with another last layer.
func BenchmarkNextVersion(b *testing.B) {
	var base []file
	content := strings.Repeat(noise(500), 50)
	for i := range 14_000 {
		base = append(base, text(fmt.Sprintf("usr/%d/%d", i/10, i), content))
	}
	image := built(b, runtime.GOARCH, base, one)
	image.layers[0] = archived(b, base...) // as it comes from another node
	defer func(usual time.Duration) { openingTime = usual }(openingTime)
	openingTime = 0
	for form, sharing := range map[string]*Sharing{"erofs": nil, "shared": unused(userns.Available())} {
		b.Run(form, func(b *testing.B) {
			s := open(b)
			s.sharing = sharing
			if err := os.Mkdir(filepath.Join(s.dir, layersDir), 0o700); err != nil {
				b.Fatal(err)
			}
			start := time.Now()
			_, err := loadUpper(b, s, image, 0)
			whole := time.Since(start)
			for i := 0; err == nil && b.Loop(); i++ {
				_, err = loadUpper(b, s, withLastLayer(b, image, text("app", fmt.Sprint(i))), 1)
			}
			if err != nil {
				b.Fatal(err)
			}
			b.ReportMetric(whole.Seconds(), "s/whole")
		})
	}
}

// withLastLayer returns an image of two layers with another second one.
func withLastLayer(t testing.TB, image builtImage, files ...file) builtImage {
	var config ocispec.Image
	if err := json.Unmarshal(image.config, &config); err != nil {
		t.Fatal(err)
	}
	layer := archived(t, files...)
	config.RootFS.DiffIDs[1] = digest.FromBytes(layer)
	return builtImage{config: encoded(t, config), layers: [][]byte{image.layers[0], layer}}
}
