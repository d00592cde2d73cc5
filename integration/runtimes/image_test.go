package runtimes

import (
	"archive/tar"
	"bytes"
	"cmp"
	"encoding/json"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"github.com/docker/docker/api/types/container"
	"github.com/opencontainers/go-digest"
)

// file is an entry of a layer. The name of a directory ends with a slash.
type file struct {
	name, content, link string
	mode                int64
	owner               int
	xattrs              map[string]string
}

// image is what `docker build` would make. Its label "platform" may name another ARCHITECTURE[/VARIANT].
type image struct {
	name   string
	layers [][]byte
	config container.Config
}

// named returns the full name of an image of these tests.
func named(name string) string { return "meshswarm-test/runtimes-" + name + ":1" }

func tarOf(t *testing.T, files ...file) []byte {
	t.Helper()
	var b bytes.Buffer
	w := tar.NewWriter(&b)
	for _, f := range files {
		h := &tar.Header{Name: f.name, Mode: f.mode, Uid: f.owner, Gid: f.owner, Size: int64(len(f.content))}
		if f.link != "" {
			h.Typeflag, h.Linkname = tar.TypeSymlink, f.link
		} else if strings.HasSuffix(f.name, "/") {
			h.Typeflag = tar.TypeDir
		}
		for name, value := range f.xattrs {
			h.PAXRecords = map[string]string{"SCHILY.xattr." + name: value}
		}
		if err := w.WriteHeader(h); err != nil {
			t.Fatal(err)
		}
		if _, err := w.Write([]byte(f.content)); err != nil {
			t.Fatal(err)
		}
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	return b.Bytes()
}

// save writes the archive of `docker save` for images, and returns its path.
func save(t *testing.T, images ...image) string {
	t.Helper()
	var files []file
	add := func(content []byte) digest.Digest {
		d := digest.FromBytes(content)
		for _, f := range files {
			if f.name == d.Encoded() {
				return d
			}
		}
		files = append(files, file{name: d.Encoded(), content: string(content), mode: 0o644})
		return d
	}
	var manifest []map[string]any
	for _, i := range images {
		var ids, layers []string
		for _, layer := range i.layers {
			d := add(layer)
			ids, layers = append(ids, d.String()), append(layers, d.Encoded())
		}
		architecture, variant, _ := strings.Cut(cmp.Or(i.config.Labels["platform"], runtime.GOARCH), "/")
		config := add(jsonOf(t, map[string]any{
			"os": "linux", "architecture": architecture, "variant": variant, "config": i.config,
			"rootfs": map[string]any{"type": "layers", "diff_ids": ids},
		}))
		manifest = append(manifest,
			map[string]any{"Config": config.Encoded(), "RepoTags": []string{named(i.name)}, "Layers": layers})
	}
	files = append(files, file{name: "manifest.json", content: string(jsonOf(t, manifest)), mode: 0o644})
	path := filepath.Join(t.TempDir(), "images.tar")
	if err := os.WriteFile(path, tarOf(t, files...), 0o644); err != nil {
		t.Fatal(err)
	}
	return path
}

func jsonOf(t *testing.T, value any) []byte {
	t.Helper()
	text, err := json.Marshal(value)
	if err != nil {
		t.Fatal(err)
	}
	return text
}

func contentOf(t *testing.T, path string) string {
	t.Helper()
	content, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return string(content)
}
