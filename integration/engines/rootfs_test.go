package engines

import (
	"archive/tar"
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"os"
	"runtime"
	"testing"

	"github.com/opencontainers/go-digest"
	"gvisor.dev/gvisor/pkg/erofs"

	"github.com/meshswarm/meshswarm/engine/imagestore"
)

// tarOf returns an archive with files. The one called link is a hard link to the file that its content names.
func tarOf(t *testing.T, names []string, content map[string]string) []byte {
	t.Helper()
	var b bytes.Buffer
	w := tar.NewWriter(&b)
	for _, name := range names {
		h := &tar.Header{Name: name, Mode: 0o755, Size: int64(len(content[name])), Typeflag: tar.TypeReg}
		if name == "link" {
			h.Typeflag, h.Linkname, h.Size = tar.TypeLink, content[name], 0
		}
		if err := w.WriteHeader(h); err != nil {
			t.Fatal(err)
		}
		if _, err := io.WriteString(w, content[name][:h.Size]); err != nil {
			t.Fatal(err)
		}
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	return b.Bytes()
}

// TestRootFSInGVisor: gVisor's own reader finds the files of an image, and can map them.
func TestRootFSInGVisor(t *testing.T) {
	content := map[string]string{"file": "x", "link": "file"}
	names := []string{"file", "link"}
	for i := range 1000 { // more than a block of names
		name := fmt.Sprintf("%d-%d", i%7, i)
		names, content[name] = append(names, name), name
	}
	layer := tarOf(t, names, content)
	config, err := json.Marshal(map[string]any{
		"os": "linux", "architecture": runtime.GOARCH,
		"rootfs": map[string]any{"type": "layers", "diff_ids": []any{digest.FromBytes(layer)}},
	})
	if err != nil {
		t.Fatal(err)
	}
	archive := tarOf(t, []string{"config", "layer", "manifest.json"}, map[string]string{
		"config": string(config), "layer": string(layer), "manifest.json": `[{"Config":"config","Layers":["layer"]}]`,
	})
	store, err := imagestore.Open(t.TempDir(), slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	defer store.Close()
	if _, err := store.Load(t.Context(), bytes.NewReader(archive), nil); err != nil {
		t.Fatal(err)
	}
	path, err := store.RootFS(digest.FromBytes(config))
	if err != nil {
		t.Fatal(err)
	}
	f, err := os.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	image, err := erofs.OpenImage(f)
	if err != nil {
		t.Fatal(err)
	}
	defer image.Close()
	root, err := image.Inode(image.RootNid())
	if err != nil {
		t.Fatal(err)
	}
	content["link"] = content["file"]
	for name, want := range content {
		nid, err := root.Lookup(name)
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		i, err := image.Inode(nid)
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		extent, err := i.MapBlocks(0)
		if err != nil || extent.Inline {
			t.Fatalf("%s is at %+v (%v), want blocks of its own", name, extent, err)
		}
		if got, err := image.BytesAt(extent.ImageOff, i.Size()); err != nil || string(got) != want {
			t.Errorf("%s: %q, %v", name, got, err)
		}
	}
}
