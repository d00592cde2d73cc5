package imagestore

import (
	"bytes"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/meshswarm/meshswarm/engine/userns"
)

const intactText = "what the image has"

// changeByte changes the first byte of a text in a file. With an empty text, it changes a byte in the middle.
func changeByte(path, text string) error {
	data, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	at := len(data) / 2
	if text != "" {
		at = bytes.Index(data, []byte(text))
	}
	data[at] ^= 1
	return os.WriteFile(path, data, 0o600)
}

// runnableForm returns the form of an image that the store's containers run from.
func runnableForm(t *testing.T, s *Store, image builtImage) string {
	t.Helper()
	root, err := s.RootFS(image.id())
	if s.sharing != nil {
		root, _, err = s.LayerDirs(image.id())
	}
	if err != nil {
		t.Fatal(err)
	}
	return root
}

func lowestFile(s *Store, e *entry) string {
	return filepath.Join(s.own(e.stems[0]), treeFiles, "page")
}

func TestRepair(t *testing.T) {
	image := built(t, runtime.GOARCH, []file{text("page", intactText)}, []file{text("other", "more")})
	ref := push(t, serve(t, nil), "shop:1", image)
	repairs := map[string]func(*testing.T, *Store, []byte) error{
		"pull": func(t *testing.T, s *Store, _ []byte) error {
			_, err := s.Pull(t.Context(), ref, PullOptions{}, nil)
			return err
		},
		"load": func(t *testing.T, s *Store, saved []byte) error {
			_, err := s.Load(t.Context(), bytes.NewReader(saved), nil)
			return err
		},
	}
	// This archive has other blobs than the registry: they are not compressed.
	var saved bytes.Buffer
	source := openShared(t)
	if err := source.Save(t.Context(), &saved, []string{loaded(t, source, image)}); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		name            string
		shared, canSave bool
		damage          func(*Store, *entry) error
	}{
		{name: "changed file", shared: true,
			damage: func(s *Store, e *entry) error { return changeByte(lowestFile(s, e), "") }},
		{name: "missing file", shared: true,
			damage: func(s *Store, e *entry) error { return os.Remove(lowestFile(s, e)) }},
		{name: "missing layer", shared: true,
			damage: func(s *Store, e *entry) error { return userns.RemoveAll(s.own(e.stems[0])) }},
		{name: "changed blob",
			damage: func(_ *Store, e *entry) error { return changeByte(e.files[firstLayer], "") }},
		{name: "empty manifest",
			damage: func(s *Store, e *entry) error { return os.Truncate(s.blob(e.Manifest), 0) }},
		{name: "changed root", canSave: true,
			damage: func(_ *Store, e *entry) error { return changeByte(e.root, intactText) }},
		{name: "empty root", canSave: true,
			damage: func(_ *Store, e *entry) error { return os.Truncate(e.root, 0) }},
	} {
		for how, repair := range repairs {
			t.Run(c.name+"/"+how, func(t *testing.T) {
				var sharing *Sharing
				if c.shared {
					sharing = unused(userns.Available())
				}
				dir, id := storeDir(t), image.id()
				s := openIn(t, dir, sharing)
				loaded(t, s, image, "kept:1")
				want := describedRoot(t, runnableForm(t, s, image))
				s.checkByID(t.Context(), id, round{})
				if len(Damaged(s)) > 0 {
					t.Fatal("an intact image counts as damaged")
				}
				if err := c.damage(s, s.images[id]); err != nil {
					t.Fatal(err)
				}
				err := s.Save(t.Context(), io.Discard, []string{"kept:1"})
				if refused := strings.Contains(errText(err), "`meshswarm image pull`"); refused == c.canSave {
					t.Errorf("save: %v", err)
				}
				s.checkByID(t.Context(), id, round{})
				if len(Damaged(s)) != 1 {
					t.Fatal("the damage is not noticed")
				}
				if err := repair(t, s, saved.Bytes()); err != nil || len(Damaged(s)) > 0 {
					t.Fatalf("%v; damaged: %v", err, Damaged(s))
				}
				s.Close()
				s = openIn(t, dir, sharing)
				if diff := cmp.Diff(want, describedRoot(t, runnableForm(t, s, image))); diff != "" {
					t.Error(diff)
				}
				if err := s.Save(t.Context(), io.Discard, []string{"kept:1"}); err != nil {
					t.Error(err)
				}
			})
		}
	}
}

// A container keeps the directory that it has mounted, also when the node restarts. Images with the same layer are
// repaired, too.
func TestRepairOfLayerInUse(t *testing.T) {
	var inUse atomic.Bool
	sharing := &Sharing{IDs: userns.Available(), InUse: func(string) bool { return inUse.Load() }}
	dir, base := storeDir(t), []file{text("page", intactText)}
	image, sibling := built(t, runtime.GOARCH, base), built(t, runtime.GOARCH, base, []file{text("other", "more")})
	s := openIn(t, dir, sharing)
	loaded(t, s, image)
	loaded(t, s, sibling)
	path := lowestFile(s, s.images[image.id()])
	mounted, err := os.OpenRoot(filepath.Dir(path))
	if err := errors.Join(err, changeByte(path, "")); err != nil {
		t.Fatal(err)
	}
	defer mounted.Close()
	inUse.Store(true)

	var out bytes.Buffer
	for range 2 {
		out.Reset()
		err = s.Save(t.Context(), &out, []string{sibling.id().String()})
	}
	if err == nil || out.Len() > 0 {
		t.Errorf("the second save has written %d bytes: %v", out.Len(), err)
	}
	loaded(t, s, image)
	if now, err := os.ReadFile(path); string(now) != intactText || len(Damaged(s)) > 0 {
		t.Errorf("the file has %q (%v); damaged: %v", now, err, Damaged(s))
	}

	s.Close()
	s = openIn(t, dir, sharing)
	release, err := s.Use(image.id(), "container")
	if err != nil {
		t.Fatal(err)
	}
	if _, err := mounted.Stat("page"); err != nil {
		t.Errorf("the container has lost its file: %v", err)
	}
	inUse.Store(false)
	release()
	if _, err := mounted.Stat("page"); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("the damaged directory stays without containers: %v", err)
	}
}
