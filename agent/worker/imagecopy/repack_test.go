package imagecopy

import (
	"archive/tar"
	"bytes"
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"
)

func filesOf(t testing.TB, data []byte) map[string]string {
	t.Helper()
	out := map[string]string{}
	for in := tar.NewReader(bytes.NewReader(data)); ; {
		h, err := in.Next()
		if errors.Is(err, io.EOF) {
			return out
		}
		if err != nil {
			t.Fatal(err)
		}
		b, err := io.ReadAll(in)
		if err != nil {
			t.Fatal(err)
		}
		out[h.Name] = string(b)
	}
}

func TestRepack(t *testing.T) {
	id, data := built(t, "the layer", "nginx:latest")
	var b bytes.Buffer
	if _, err := repack(&b, bytes.NewReader(data), id); err != nil {
		t.Fatal(err)
	}
	files := filesOf(t, b.Bytes())
	if files["l1/layer.tar"] != "the layer" || strings.Contains(files[fileManifest], "nginx") ||
		!strings.Contains(files[fileManifest], "l1/layer.tar") {
		t.Errorf("the archive became %v", files)
	}
}

// An engine with containerd's store saves an index, whose names are dropped, too.
func TestRepackIndex(t *testing.T) {
	body := fmt.Sprintf(`{"config":{"digest":"sha256:%s"}}`, hashOf("{}"))
	id := "sha256:" + hashOf(body)
	in := archive(
		t,
		file{name: "blobs/sha256/" + hashOf(body), data: body},
		file{name: "blobs/sha256/" + hashOf("{}"), data: "{}"},
		file{
			name: fileLayout,
			data: "{}",
		},
		file{name: fileManifest, data: `[{"Config":"blobs/sha256/c","RepoTags":["nginx:latest"],"Layers":[]}]`},
		file{
			name: fileIndex,
			data: fmt.Sprintf(
				`{"schemaVersion":2,"manifests":[{"mediaType":"m","digest":%q,"size":13,`+
					`"annotations":{"io.containerd.image.name":"nginx:latest"}}]}`,
				id,
			),
		},
	)
	var b bytes.Buffer
	if _, err := repack(&b, bytes.NewReader(in), id); err != nil {
		t.Fatal(err)
	}
	files := filesOf(t, b.Bytes())
	if !strings.Contains(files[fileIndex], id) || strings.Contains(files[fileIndex]+files[fileManifest], "nginx") {
		t.Errorf("the archive became %v", files)
	}
}

func TestRepackRefuses(t *testing.T) {
	id, _ := built(t, "layer")
	config := fmt.Sprintf(`{"rootfs":{"diff_ids":["sha256:%s"]}}`, hashOf("layer"))
	name := strings.TrimPrefix(id, "sha256:") + ".json"
	good := []file{
		{name: name, data: config},
		{name: fileManifest, data: fmt.Sprintf(`[{"Config":%q,"Layers":[]}]`, name)},
	}
	for what, files := range map[string][]file{
		"another image": {{name: name, data: "{}"}, good[1]},
		"two images": {
			good[0], {name: fileManifest, data: fmt.Sprintf(`[{"Config":%q},{"Config":%[1]q}]`, name)},
		},
		"no manifest":              {good[0]},
		"a file outside":           {{name: "../x", data: "x"}, good[0], good[1]},
		"an absolute file":         {{name: "/etc/x", data: "x"}, good[0], good[1]},
		"a link outside":           {{name: "a/l", kind: tar.TypeSymlink, link: "../../x"}, good[0], good[1]},
		"a device":                 {{name: "d", kind: tar.TypeChar}, good[0], good[1]},
		"a hard link":              {{name: "h", kind: tar.TypeLink, link: name}, good[0], good[1]},
		"a file that replaces one": {good[0], {name: "./" + name, data: "{}"}, good[1]},
		"a file behind a link": {
			{name: "d", kind: tar.TypeSymlink, link: "e"}, {name: "d/f", data: "x"}, good[0], good[1],
		},
		"a link in place of a directory": {
			{name: "d/f", data: "x"}, {name: "d", kind: tar.TypeSymlink, link: "e"}, good[0], good[1],
		},
	} {
		t.Run(what, func(t *testing.T) {
			if _, err := repack(io.Discard, bytes.NewReader(archive(t, files...)), id); err == nil {
				t.Error("was let through")
			}
		})
	}
	if _, err := repack(io.Discard, bytes.NewReader(archive(t, good...)), id); err != nil {
		t.Errorf("the good one: %v", err)
	}
	if _, err := repack(io.Discard, bytes.NewReader(archive(t, good...)[:700]), id); err == nil {
		t.Error("half an archive was let through")
	}
}

// FuzzRepack: whatever the input is, the result is an archive whose files are inside of it.
func FuzzRepack(f *testing.F) {
	id, data := built(f, "layer", "a:1")
	f.Add(data)
	f.Add(archive(f, file{name: "a", kind: tar.TypeSymlink, link: "b"}, file{name: "a/../c", data: "x"}))
	f.Fuzz(func(t *testing.T, data []byte) {
		var b bytes.Buffer
		if _, err := repack(&b, bytes.NewReader(data), id); err != nil {
			return
		}
		for name := range filesOf(t, b.Bytes()) {
			if !inside(name) {
				t.Errorf("a file %q", name)
			}
		}
	})
}
