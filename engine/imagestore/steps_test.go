package imagestore

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/distribution/reference"
	"github.com/google/go-cmp/cmp"
	"github.com/opencontainers/go-digest"

	"github.com/meshswarm/meshswarm/engine/userns"
)

func inBothForms(t *testing.T, test func(*testing.T, *Store)) {
	t.Run("erofs", func(t *testing.T) { test(t, openIn(t, storeDir(t), nil)) })
	t.Run("shared", func(t *testing.T) { test(t, openShared(t)) })
}

func steps(s *Store) Steps { return Steps{s} }

func layerOf(t testing.TB, files ...file) func(io.Writer) error {
	data := archived(t, files...)
	return func(w io.Writer) error {
		_, err := w.Write(data)
		return err
	}
}

func extended(t testing.TB, s *Store, key string, parent digest.Digest, files ...file) digest.Digest {
	t.Helper()
	i, err := steps(s).Extend(t.Context(), Step{Key: key, Parent: parent, Layer: layerOf(t, files...)})
	if err != nil {
		t.Fatal(err)
	}
	return i.ID
}

func rootOf(t testing.TB, s *Store, id digest.Digest) string {
	t.Helper()
	root, err := s.RootFS(id)
	if err != nil {
		t.Fatal(err)
	}
	return root
}

// TestStepsFiles: step by step, an image gets the files that it has when its layers arrive at once.
func TestStepsFiles(t *testing.T) {
	inBothForms(t, func(t *testing.T, s *Store) {
		base := []file{text("linked", "one"), symlink("long", strings.Repeat("x/", 2040))}
		for i := range 300 { // a directory of several blocks
			base = append(base, text(fmt.Sprintf("many/%030d", i), ""))
		}
		r, compared := rand.New(rand.NewPCG(3, 4)), 0
		layers, id := [][]file{base}, digest.Digest(loaded(t, s, built(t, runtime.GOARCH, base)))
		for range 12 {
			next := append(randomLayer(r, "/outside"), text("step", fmt.Sprint(compared)))
			want, err := merged(t, append(layers, next)...)
			if err != nil {
				continue // a loop of links
			}
			layers, id = append(layers, next), extended(t, s, "", id, next...)
			got := describedRoot(t, rootOf(t, s, id))
			for name, is := range describedRoot(t, want) {
				if got[name] != is {
					t.Fatalf("%s is %q, want %q, after %+v", name, got[name], is, layers[1:])
				}
				delete(got, name)
			}
			for name := range got {
				if !strings.Contains(strings.Join(mountPoints, " "), name) {
					t.Fatalf("%s is left after %+v", name, layers[1:])
				}
			}
			compared++
		}
		if _, err := steps(s).Publish(t.Context(), id, []reference.Named{named(t, "app")}); err != nil || compared < 8 {
			t.Fatalf("%d steps: %v", compared, err)
		}
		var saved bytes.Buffer
		if err := s.Save(t.Context(), &saved, []string{"app"}); err != nil {
			t.Fatal(err)
		}
		other := open(t)
		if _, err := other.Load(t.Context(), &saved, nil); err != nil {
			t.Fatal(err)
		}
		want := describedRoot(t, rootOf(t, other, id))
		if diff := cmp.Diff(want, describedRoot(t, rootOf(t, s, id))); diff != "" {
			t.Error(diff)
		}
	})
}

// TestStepsPassRoot: a build has one EROFS file, which it makes when asked, and takes from nobody who needs it.
func TestStepsPassRoot(t *testing.T) {
	s := open(t)
	roots := func(want int) {
		t.Helper()
		if list, _ := os.ReadDir(filepath.Join(s.dir, rootsDir)); len(list) != want {
			t.Fatalf("%d root file systems, want %d", len(list), want)
		}
	}
	base := digest.Digest(loaded(t, s, built(t, runtime.GOARCH, []file{text("base", "0")})))
	first := extended(t, s, "", base, text("a", "1"))
	second := extended(t, s, "", first, text("b", "2"))
	roots(1)
	before, _ := os.Stat(rootOf(t, s, first))
	after, _ := os.Stat(rootOf(t, s, second))
	roots(2)
	if !os.SameFile(before, after) {
		t.Error("the second step has a copy")
	}
	release, _ := s.Use(second, "container")
	third := extended(t, s, "", second, text("c", "3"))
	rootOf(t, s, third)
	release()
	roots(3)
	_, done, err := steps(s).Files(t.Context(), third)
	if err != nil {
		t.Fatal(err)
	}
	rootOf(t, s, extended(t, s, "", third, text("d", "4")))
	done()
	roots(4)
	if got := describedRoot(t, rootOf(t, s, first)); got["a"] == "" || got["b"] != "" {
		t.Errorf("the first step has %v", got)
	}
}

func TestStage(t *testing.T) {
	inBothForms(t, func(t *testing.T, s *Store) {
		netBindService := "\x01\x00\x00\x02\x00\x04" + strings.Repeat("\x00", 14)
		attribute := map[string]string{capabilityRecord: netBindService}
		base := built(t, runtime.GOARCH, []file{
			{name: "etc/kept", pax: attribute}, hardlink("link", "etc/kept"), {name: "replaced", pax: attribute},
		})
		id := extended(t, s, "", digest.Digest(loaded(t, s, base)), text("replaced", "new"))
		files, done, err := steps(s).Files(t.Context(), id)
		if err != nil {
			t.Fatal(err)
		}
		defer done()
		var got []string
		err = fs.WalkDir(files, ".", func(name string, _ fs.DirEntry, err error) error {
			value, failed := files.(*stage).Capabilities(t.Context(), name)
			got = append(got, fmt.Sprint(name, len(value)/20))
			return errors.Join(err, failed)
		})
		if diff := cmp.Diff([]string{".0", "etc0", "etc/kept1", "link1", "replaced0"}, got); diff != "" || err != nil {
			t.Error(diff, err)
		}
		if _, err := fs.Lstat(files, "tmp"); !errors.Is(err, fs.ErrNotExist) {
			t.Errorf("a mount point: %v", err)
		}
	})
}

// TestClosedFiles: one process reads file after file, also when one is not read to its end.
func TestClosedFiles(t *testing.T) {
	s := openShared(t)
	id := extended(t, s, "", "", file{name: "a", data: noise(1 << 20), mode: 0o1000}, text("b", "second"))
	_, lower := overlayDirs(t, s, id)
	var c closedFiles
	defer c.close()
	read := func(name string, size, limit int64) (string, error) {
		r, err := c.open(closedFile{lower[1], name, size})
		if err != nil {
			return "", err
		}
		data, err := io.ReadAll(io.LimitReader(r, limit))
		return string(data), err
	}
	if got, err := read("a", 1<<20, 10); len(got) != 10 {
		t.Fatal(err)
	}
	if got, err := read("b", 6, 10); got != "second" {
		t.Errorf("got %q, %v", got, err)
	}
	if _, err := read("b", 7, 10); !strings.Contains(errText(err), "unexpected EOF") {
		t.Errorf("a file that is too short: %v", err)
	}
}

func TestStepsCache(t *testing.T) {
	inBothForms(t, func(t *testing.T, s *Store) {
		const size = 1 << 20
		old := extended(t, s, "old", "", text("a", noise(size)))
		extended(t, s, "new", old, text("b", "replaced"))
		last := extended(t, s, "new", old, text("b", noise(size)))
		if empty := extended(t, s, "empty", last); empty != last {
			t.Error("an archive without entries has added a layer")
		}
		if _, removed, _ := s.Prune(nil, false); len(s.List())+len(removed) > 0 {
			t.Errorf("steps are listed or pruned: %v, %v", s.List(), removed)
		}
		s.Close()
		s = openIn(t, s.dir, s.sharing)
		if i, _ := steps(s).Cached("new"); i.ID != last {
			t.Errorf("the key leads to %q, want %s", i.ID, last)
		}
		if freed, err := steps(s).PruneSteps(10*size, time.Time{}); err != nil || freed == 0 || len(s.images) != 2 {
			t.Errorf("without the step that has lost its key: %d images, %d bytes, %v", len(s.images), freed, err)
		}
		if _, err := steps(s).PruneSteps(size*3/2, time.Time{}); err != nil || steps(s).StepsSize()/size != 1 {
			t.Errorf("%d bytes are left: %v", steps(s).StepsSize(), err)
		}
		if _, err := steps(s).Publish(t.Context(), old, nil); err != nil ||
			len(s.List()) != 1 || steps(s).StepsSize() != 0 {
			t.Errorf("published: %v, %d bytes of steps, %v", s.List(), steps(s).StepsSize(), err)
		}
		extended(t, s, "aged", old, text("c", ""))
		if _, err := steps(s).PruneSteps(10*size, time.Now().Add(time.Hour)); err != nil || len(s.images) != 1 {
			t.Errorf("%d images are left: %v", len(s.images), err)
		}
	})
}

// TestStepFails: a step that fails says why, and leaves nothing.
func TestStepFails(t *testing.T) {
	inBothForms(t, func(t *testing.T, s *Store) {
		failure, whole := errors.New("exit code 2"), layerOf(t, text("a", noise(1<<20)))
		ctx, cancel := context.WithCancelCause(t.Context())
		for _, layer := range []func(io.Writer) error{
			func(io.Writer) error { return failure },
			func(w io.Writer) error { return errors.Join(whole(w), failure) },
			func(w io.Writer) error { cancel(failure); return whole(w) },
		} {
			if _, err := steps(s).Extend(ctx, Step{Key: "key", Layer: layer}); !errors.Is(err, failure) {
				t.Errorf("got %v", err)
			}
		}
		func() {
			defer func() { _ = recover() }() // as the HTTP server does
			_, _ = steps(s).Extend(t.Context(), Step{Layer: func(w io.Writer) error { panic(whole(w) == nil) }})
		}()
		s.free = func() (uint64, error) { return 0, nil }
		if _, err := steps(s).Extend(t.Context(), Step{Layer: whole}); !strings.Contains(errText(err), "has only") {
			t.Errorf("on a full disk: %v", err)
		}
		if left := s.contents(blobsDir, rootsDir, layersDir, tempDir); len(left)+len(s.images) > 0 {
			t.Errorf("left: %v", left)
		}
	})
}

func TestNumberOfSteps(t *testing.T) {
	s := open(t)
	first := s.images[extended(t, s, "first", "", text("a", ""))]
	for i := range maxSteps {
		later := *first
		later.Keys, later.Used = []string{fmt.Sprint(i)}, first.Used.Add(time.Second)
		s.images[digest.FromString(fmt.Sprint(i))] = &later
	}
	_, err := steps(s).PruneSteps(1<<40, time.Time{})
	if _, found := steps(s).Cached("first"); err != nil || found || len(s.images) != maxSteps {
		t.Errorf("%d steps are left, the oldest too: %v; %v", len(s.images), found, err)
	}
}

func TestStepsLimit(t *testing.T) {
	s, layers := open(t), make([][]file, maxLayers)
	id := digest.Digest(loaded(t, s, built(t, runtime.GOARCH, layers...)))
	_, err := steps(s).Extend(t.Context(), Step{Parent: id, Layer: layerOf(t, text("a", ""))})
	if !strings.Contains(errText(err), "more than 125 layers") {
		t.Errorf("got %v", err)
	}
}

// TestStepOnUnpacked: a base that another runtime has unpacked gives an image that can be saved.
func TestStepOnUnpacked(t *testing.T) {
	s := openShared(t)
	base := digest.Digest(loaded(t, s, built(t, runtime.GOARCH, []file{text("base", "0")})))
	s.Close()
	s = openIn(t, s.dir, nil)
	if got := copied(t, s, extended(t, s, "", base, text("a", "1"))); got["base"] == "" || got["a"] == "" {
		t.Errorf("got %v", got)
	}
}

// BenchmarkStep is what the store adds to a RUN that writes one file, on a base of 200 MB in 10,000 files.
func BenchmarkStep(b *testing.B) {
	var files []file
	for i, data := 0, noise(20_000); i < 10_000; i++ {
		files = append(files, text(fmt.Sprintf("usr/%d/%d", i/20, i), data))
	}
	for name, sharing := range map[string]*Sharing{"erofs": nil, "shared": unused(userns.Available())} {
		b.Run(name, func(b *testing.B) {
			s := open(b)
			s.sharing = sharing
			if os.Mkdir(filepath.Join(s.dir, layersDir), 0o700) != nil {
				b.Fatal("no directory for layers")
			}
			base := extended(b, s, "", "", files...)
			for id, i := base, 0; b.Loop(); i++ {
				if i%100 == 0 {
					id = base
				}
				id = extended(b, s, "", id, text("step", fmt.Sprint(i)))
				if sharing == nil {
					rootOf(b, s, id)
				}
			}
			_, _ = steps(s).PruneSteps(0, time.Time{})
		})
	}
}
