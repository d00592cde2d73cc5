package imagestore

import (
	"bytes"
	"log/slog"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/image"
	"github.com/google/go-cmp/cmp"
)

// loaded loads an image without a registry, and returns its ID.
func loaded(t testing.TB, s *Store, i builtImage, names ...string) string {
	t.Helper()
	if _, err := s.Load(t.Context(), bytes.NewReader(ociArchive(t, i, "", "")), nil); err != nil {
		t.Fatal(err)
	}
	for _, n := range names {
		if err := s.Tag(i.id().String(), n); err != nil {
			t.Fatal(err)
		}
	}
	return i.id().String()
}

func TestNames(t *testing.T) {
	s := open(t)
	id := loaded(t, s, built(t, runtime.GOARCH, one), "shop:1", "registry.example/team/shop")
	for _, name := range []string{
		id, id[7:], id[7:19], id[:15], "shop:1", "docker.io/library/shop:1", "registry.example/team/shop:latest",
		"registry.example/team/shop",
	} {
		if i, err := s.Get(name); err != nil || i.ID.String() != id {
			t.Errorf("%s: %v, %v", name, i.ID, err)
		}
	}
	for name, want := range map[string]string{
		"shop": "No such image: shop:latest", "shop:2": "No such image: shop:2", "": "invalid reference format",
		"Shop": "repository name", "sha256:" + strings.Repeat("0", 64): "No such image: sha256:000000",
	} {
		if _, err := s.Get(name); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v", name, err)
		}
	}
	if _, err := s.Get("shop"); !errdefs.IsNotFound(err) {
		t.Error(err)
	}
	if err := s.Tag("shop:1", "shop@sha256:"+strings.Repeat("0", 64)); !errdefs.IsInvalidArgument(err) {
		t.Error(err)
	}

	next := loaded(t, s, built(t, runtime.GOARCH, []file{{name: "other"}}), "shop:1")
	if i, err := s.Get("shop:1"); err != nil || i.ID.String() != next {
		t.Errorf("after the name has moved: %v, %v", i.ID, err)
	}
	if i, _ := s.Get(id); !slices.Equal(i.RepoTags, []string{"registry.example/team/shop:latest"}) {
		t.Errorf("%q", i.RepoTags)
	}
}

func TestRemove(t *testing.T) {
	a, b := built(t, runtime.GOARCH, one, []file{{name: "a"}}), built(t, runtime.GOARCH, one, []file{{name: "b"}})
	for _, c := range []struct {
		name  string
		names []string
		used  bool
		what  string // ID for the image's
		force bool
		want  []image.DeleteResponse
		err   string
	}{
		{name: "the last name", names: []string{"shop:1"}, what: "shop:1",
			want: []image.DeleteResponse{{Untagged: "shop:1"}, {Deleted: "ID"}}},
		{name: "one of two names", names: []string{"shop:1", "shop:2"}, what: "shop:1",
			want: []image.DeleteResponse{{Untagged: "shop:1"}}},
		{name: "no name", what: "ID", want: []image.DeleteResponse{{Deleted: "ID"}}},
		{name: "the ID", names: []string{"shop:1"}, what: "ID",
			want: []image.DeleteResponse{{Untagged: "shop:1"}, {Deleted: "ID"}}},
		{name: "the ID of several names", names: []string{"shop:1", "web:1"}, what: "ID",
			err: "conflict: unable to delete ID (must be forced) - image is referenced in multiple repositories"},
		{name: "the ID of several names, with force", names: []string{"shop:1", "web:1"}, what: "ID", force: true,
			want: []image.DeleteResponse{{Untagged: "shop:1"}, {Untagged: "web:1"}, {Deleted: "ID"}}},
		{name: "used, by name", names: []string{"shop:1"}, used: true, what: "shop:1",
			err: `conflict: unable to remove repository reference "shop:1" (must force) - container 0123456789ab is ` +
				`using its referenced image ID`},
		{name: "used, by name, with force", names: []string{"shop:1"}, used: true, what: "shop:1", force: true,
			want: []image.DeleteResponse{{Untagged: "shop:1"}}},
		{name: "used, by ID, with force", names: []string{"shop:1"}, used: true, what: "ID", force: true,
			err: "conflict: unable to delete ID (cannot be forced) - image is being used by container 0123456789ab"},
		{name: "missing", what: "web", err: "No such image: web:latest"},
	} {
		t.Run(c.name, func(t *testing.T) {
			s := open(t)
			loaded(t, s, b, "other:1")
			id := loaded(t, s, a, c.names...)
			if c.used {
				release, err := s.Use(a.id(), "0123456789abcdef")
				if err != nil {
					t.Fatal(err)
				}
				defer func() {
					release()
					release()
					if _, err := s.Remove(id, true); err != nil {
						t.Errorf("when the container is gone: %v", err)
					}
					checkFiles(t, s)
				}()
			}
			got, err := s.Remove(strings.Replace(c.what, "ID", id, 1), c.force)
			for i := range got {
				got[i].Deleted = strings.Replace(got[i].Deleted, id, "ID", 1)
			}
			if diff := cmp.Diff(c.want, got); diff != "" {
				t.Error(diff)
			}
			if text := errText(err); strings.ReplaceAll(text, short(a.id()), "ID") != c.err {
				t.Errorf("%s", text)
			}
			if i, err := s.Get("other:1"); err != nil || i.ID != b.id() {
				t.Errorf("the other image: %v", err)
			}
			checkFiles(t, s)
		})
	}
}

func errText(err error) string {
	if err == nil {
		return ""
	}
	return err.Error()
}

func TestRemoveDigest(t *testing.T) {
	s, i := open(t), built(t, runtime.GOARCH, one)
	ref := push(t, serve(t, nil), "shop:1", i)
	if _, err := s.Pull(t.Context(), ref, PullOptions{}, nil); err != nil {
		t.Fatal(err)
	}
	got, err := s.Remove(ref.String(), false)
	if err != nil || len(got) != 3 || len(s.List()) != 0 {
		t.Errorf("%+v, %v", got, err)
	}
	checkFiles(t, s)
}

func TestPrune(t *testing.T) {
	s := open(t)
	large := []file{{name: "large", data: strings.Repeat("0123456789", 1<<17)}}
	dangling := loaded(t, s, built(t, runtime.GOARCH, large))
	used := built(t, runtime.GOARCH, one, one)
	loaded(t, s, used)
	release, err := s.Use(used.id(), "c")
	if err != nil {
		t.Fatal(err)
	}
	kept := loaded(t, s, built(t, runtime.GOARCH, one), "kept:1")
	loaded(t, s, built(t, runtime.GOARCH, one, one, one), "shop:1")
	freed, removed, err := s.Prune(nil, true)
	if err != nil || freed < 1<<20 || !slices.Equal(removed, []image.DeleteResponse{{Deleted: dangling}}) {
		t.Errorf("dangling: %d, %+v, %v", freed, removed, err)
	}
	_, removed, err = s.Prune(func(i Image) bool { return i.ID.String() == kept }, false)
	if err != nil || len(removed) != 2 {
		t.Errorf("all: %+v, %v", removed, err)
	}
	release()
	if _, removed, err = s.Prune(nil, false); err != nil || len(removed) != 3 || len(s.List()) != 0 {
		t.Errorf("after the container: %+v, %v", removed, err)
	}
	checkFiles(t, s)
}

// TestReopen: a store keeps its images, and loses what an interrupted operation has left.
func TestReopen(t *testing.T) {
	dir, log := t.TempDir(), slog.New(slog.DiscardHandler)
	s, err := Open(dir, log)
	if err != nil {
		t.Fatal(err)
	}
	i := built(t, runtime.GOARCH, one)
	loaded(t, s, i, "shop:1")
	broken := built(t, runtime.GOARCH, []file{{name: "x"}})
	loaded(t, s, broken, "broken:1")
	if _, err := Open(dir, log); err == nil || !strings.Contains(err.Error(), "another process has the image store") {
		t.Errorf("open twice: %v", err)
	}
	before, _ := s.Get("shop:1")
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	for _, left := range []string{"tmp/1234", "blobs/sha256/0123", "rootfs/0123.1.erofs"} {
		if err := os.WriteFile(filepath.Join(dir, left), []byte("half"), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	if err := os.WriteFile(s.blob(broken.id()), []byte("{}"), 0o600); err != nil {
		t.Fatal(err)
	}
	if s, err = Open(dir, log); err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	after, err := s.Get("shop:1")
	if err != nil || !cmp.Equal(before, after) {
		t.Errorf("%v\n%s", err, cmp.Diff(before, after))
	}
	if list := s.List(); len(list) != 1 {
		t.Errorf("%+v", list)
	}
	checkFiles(t, s)

	// A root file system that is missing is made again.
	root, err := s.RootFS(i.id())
	if err != nil {
		t.Fatal(err)
	}
	if err := os.Remove(root); err != nil {
		t.Fatal(err)
	}
	if root, err = s.RootFS(i.id()); err != nil || listed(t, root)["/bin/run"] == "" {
		t.Error(err)
	}
	checkFiles(t, s)
}

func TestDamagedIndex(t *testing.T) {
	for _, content := range []string{"", `{"sha256:`} {
		s := open(t)
		id, index := loaded(t, s, built(t, runtime.GOARCH, one), "shop:1"), filepath.Join(s.dir, indexFile)
		if err := os.WriteFile(index, []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
		_ = s.lock.Close()
		for range 2 { // the second time with the new index
			again, err := Open(s.dir, slog.New(slog.DiscardHandler))
			if err != nil {
				t.Fatal(err)
			}
			if _, err := again.Get(id); err != nil || len(again.List()) != 1 {
				t.Errorf("%q: %d images, %v", content, len(again.List()), err)
			}
			if err := os.Remove(index + ".damaged"); again.Close() != nil || (err != nil && !os.IsNotExist(err)) {
				t.Fatal(err)
			}
		}
	}
}
