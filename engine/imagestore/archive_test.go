package imagestore

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"encoding/json"
	"maps"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/containerd/errdefs"
	"github.com/google/go-cmp/cmp"
	"github.com/klauspost/compress/zstd"
	dockerspec "github.com/moby/docker-image-spec/specs-go/v1"
	"github.com/opencontainers/go-digest"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"
)

// oldArchive is what docker save wrote before version 25: no manifests, plain layers, and links for equal ones.
func oldArchive(t testing.TB, arch string, tags ...string) (id digest.Digest, data []byte) {
	t.Helper()
	layer := archived(t, one...)
	config := encoded(t, map[string]any{
		"architecture": arch, "os": "linux", "config": map[string]any{"Cmd": []string{"/bin/run"}},
		"rootfs": map[string]any{"type": "layers", "diff_ids": []any{digest.FromBytes(layer), digest.FromBytes(layer)}},
	})
	id = digest.FromBytes(config)
	manifest := encoded(t, []savedImage{{id.Encoded() + ".json", tags, []string{"a/layer.tar", "b/layer.tar"}}})
	return id, archived(t, dir("a/"), text("a/VERSION", "1.0"), text("a/layer.tar", string(layer)),
		dir("b/"), symlink("b/layer.tar", "../a/layer.tar"),
		text(id.Encoded()+".json", string(config)), text("manifest.json", string(manifest)),
		text("repositories", "{}"))
}

// ociArchive has an OCI layout with one image or index, by the name in an annotation.
func ociArchive(t testing.TB, image builtImage, annotation, name string) []byte {
	t.Helper()
	files := []file{{name: "oci-layout", data: `{"imageLayoutVersion":"1.0.0"}`}}
	blob := func(b []byte) { files = append(files, text(member(digest.FromBytes(b)), string(b))) }
	var pack func(builtImage)
	pack = func(i builtImage) {
		blob(i.manifest)
		for _, l := range i.layers {
			blob(l)
		}
		if i.config != nil {
			blob(i.config)
		}
		for _, sub := range i.images {
			pack(sub)
		}
	}
	pack(image)
	d := descriptor(image.kind, image.manifest)
	d.Annotations = map[string]string{annotation: name}
	index := encoded(t, ocispec.Index{Manifests: []ocispec.Descriptor{d}})
	return archived(t, append(files, text("index.json", string(index)))...)
}

func TestLoad(t *testing.T) {
	image := built(t, runtime.GOARCH, one, []file{{name: "x"}})
	oldID, old := oldArchive(t, runtime.GOARCH, "shop:1", "shop:2")
	unnamedID, unnamed := oldArchive(t, runtime.GOARCH)
	var zipped, zstandard bytes.Buffer
	gz := gzip.NewWriter(&zipped)
	zs, err := zstd.NewWriter(&zstandard)
	if err != nil {
		t.Fatal(err)
	}
	for _, w := range []interface {
		Write([]byte) (int, error)
		Close() error
	}{gz, zs} {
		if _, err := w.Write(old); err != nil || w.Close() != nil {
			t.Fatal(err)
		}
	}
	for _, c := range []struct {
		name string
		data []byte
		id   digest.Digest
		want []string
	}{
		{"docker save before 25", old, oldID, []string{"shop:1", "shop:2"}},
		{"gzip", zipped.Bytes(), oldID, []string{"shop:1", "shop:2"}},
		{"zstd", zstandard.Bytes(), oldID, []string{"shop:1", "shop:2"}},
		{"without a name", unnamed, unnamedID, []string{unnamedID.String()}},
		{"OCI", ociArchive(t, image, annotationName, "docker.io/library/shop:3"), image.id(), []string{"shop:3"}},
		{"OCI of Podman", ociArchive(t, image, ocispec.AnnotationRefName, "localhost/shop:3"), image.id(),
			[]string{"localhost/shop:3"}},
		{"OCI with a tag only", ociArchive(t, image, ocispec.AnnotationRefName, "3"), image.id(),
			[]string{image.id().String()}},
		{"OCI for several platforms", ociArchive(t, indexOf(t, built(t, "s390x", one), image), annotationName,
			"shop:4"), image.id(), []string{"shop:4"}},
	} {
		t.Run(c.name, func(t *testing.T) {
			s := open(t)
			got, err := s.Load(t.Context(), bytes.NewReader(c.data), nil)
			if err != nil || !slices.Equal(got, c.want) {
				t.Fatalf("%q, %v", got, err)
			}
			for _, name := range got {
				if i, err := s.Get(name); err != nil || i.ID != c.id || i.Config.Config.Cmd[0] != "/bin/run" {
					t.Errorf("%s: %+v, %v", name, i, err)
				}
			}
			root, err := s.RootFS(c.id)
			if err != nil || listed(t, root)["/bin/run"] != "100755 0:0 1 program" {
				t.Error(err)
			}
			checkFiles(t, s)
		})
	}
}

func TestLoadRefused(t *testing.T) {
	_, old := oldArchive(t, runtime.GOARCH, "shop:1")
	_, foreign := oldArchive(t, "s390x", "shop:1")
	damaged := slices.Clone(old)
	damaged[bytes.Index(damaged, []byte("program"))] ^= 1
	layer := archived(t, one...)
	config := string(encoded(t, map[string]any{"rootfs": map[string]any{"diff_ids": []any{digest.FromBytes(layer)}}}))
	manifest := func(config string, layers ...string) file {
		return file{name: "manifest.json", data: string(encoded(t, []savedImage{{Config: config, Layers: layers}}))}
	}
	for want, data := range map[string][]byte{
		"no archive of images":                   []byte("hello"),
		"or it is damaged: unexpected EOF":       old[:len(old)/2],
		"its content is not what the image's":    damaged,
		"is for linux/s390x, not for linux/":     foreign,
		"images for linux/s390x, and none for":   ociArchive(t, built(t, "s390x", one), annotationName, "shop:1"),
		"the archive has no image":               archived(t, text("etc/passwd", "root")),
		`a file "../../root/.profile": the path`: archived(t, text("../../root/.profile", "x")),
		`a link "x" to "/etc/shadow", out of`:    archived(t, symlink("x", "/etc/shadow")),
		`lacks the layer "l.tar"`:                archived(t, text("c", config), manifest("c", "l.tar")),
		`lacks the configuration "../c"`:         archived(t, text("c", config), manifest("../c")),
		"has 1 layers, and its manifest 0":       archived(t, text("c", config), manifest("c")),
		"manifest.json in the archive: read":     archived(t, text("manifest.json", "[")),
		"only gzip and zstd can be read":         []byte("BZh91AY&SY"),
		"leads out of the archive": archived(t, file{name: "c", data: string(encoded(t, map[string]any{
			"rootfs": map[string]any{"diff_ids": []any{digest.FromBytes(archived(t, file{name: "../x"}))}},
		}))}, file{name: "l", data: string(archived(t, file{name: "../x"}))}, manifest("c", "l")),
	} {
		s := open(t)
		got, err := s.Load(t.Context(), bytes.NewReader(data), nil)
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q, %v: want %q", got, err, want)
		}
		if len(s.List()) > 0 {
			t.Errorf("%s: an image remains", want)
		}
		checkFiles(t, s)
	}
}

// members returns the paths of blobs in an archive.
func members(blobs [][]byte) (list []string) {
	for _, b := range blobs {
		list = append(list, member(digest.FromBytes(b)))
	}
	return list
}

// TestSave: what one store saves, another loads, with the names that were asked for and the manifests of the registry.
func TestSave(t *testing.T) {
	host, s := serve(t, nil), open(t)
	a, b := built(t, runtime.GOARCH, one, []file{{name: "a"}}), built(t, runtime.GOARCH, one, []file{{name: "b"}})
	for name, image := range map[string]builtImage{"aa:1": a, "bb:1": b} {
		if _, err := s.Pull(t.Context(), push(t, host, name, image), PullOptions{}, nil); err != nil {
			t.Fatal(err)
		}
	}
	if err := s.Tag(host+"/aa:1", "shop"); err != nil {
		t.Fatal(err)
	}
	var out bytes.Buffer
	if err := s.Save(t.Context(), &out, []string{"shop", host + "/aa:1", b.id().Encoded()[:12]}); err != nil {
		t.Fatal(err)
	}
	content := map[string][]byte{}
	for r := tar.NewReader(bytes.NewReader(out.Bytes())); ; {
		h, err := r.Next()
		if err != nil {
			break
		}
		var data bytes.Buffer
		if _, err := data.ReadFrom(r); err != nil {
			t.Fatal(err)
		}
		if _, twice := content[h.Name]; twice {
			t.Errorf("%s is there twice", h.Name)
		}
		content[h.Name] = data.Bytes()
	}
	var saved []savedImage
	if err := json.Unmarshal(content["manifest.json"], &saved); err != nil {
		t.Fatal(err)
	}
	want := []savedImage{
		{member(a.id()), []string{"shop:latest", host + "/aa:1"}, members(a.layers)},
		{member(b.id()), []string{}, members(b.layers)},
	}
	if diff := cmp.Diff(want, saved); diff != "" {
		t.Error(diff)
	}

	other := open(t)
	got, err := other.Load(t.Context(), bytes.NewReader(out.Bytes()), nil)
	if err != nil || !slices.Equal(got, []string{"shop:latest", host + "/aa:1", b.id().String()}) {
		t.Errorf("%q, %v", got, err)
	}
	manifests := map[string]bool{}
	for _, i := range other.List() {
		manifests[i.Manifest.String()] = true
	}
	if !maps.Equal(manifests, map[string]bool{a.digest(): true, b.digest(): true}) {
		t.Error(manifests)
	}
	checkFiles(t, other)

	// Nodes copy images without names and without the index (agent/worker/imagecopy).
	var files []file
	for name, data := range content {
		if !strings.HasSuffix(name, "/") && name != "index.json" && name != "manifest.json" {
			files = append(files, text(name, string(data)))
		}
	}
	saved[0].RepoTags = nil
	copied := archived(t, append(files, file{name: "manifest.json", data: string(encoded(t, saved[:1]))})...)
	if got, err := open(t).Load(t.Context(), bytes.NewReader(copied), nil); err != nil ||
		!slices.Equal(got, []string{a.id().String()}) {
		t.Errorf("%q, %v", got, err)
	}

	if err := s.Tag(host+"/bb:1", "shop:2"); err != nil {
		t.Fatal(err)
	}
	out.Reset()
	if err := s.Save(t.Context(), &out, []string{"shop"}); err != nil {
		t.Fatal(err)
	}
	got, err = open(t).Load(t.Context(), &out, nil)
	if err != nil || !slices.Equal(got, []string{"shop:2", "shop:latest"}) {
		t.Errorf("all tags: %q, %v", got, err)
	}

	if err := s.Save(t.Context(), &out, []string{"missing"}); !errdefs.IsNotFound(err) {
		t.Error(err)
	}
}

func TestImport(t *testing.T) {
	s := open(t)
	var config dockerspec.DockerOCIImage
	config.Config.Cmd = []string{"/bin/run"}
	var zipped bytes.Buffer
	w := gzip.NewWriter(&zipped)
	if _, err := w.Write(archived(t, one...)); err != nil || w.Close() != nil {
		t.Fatal(err)
	}
	got, err := s.Import(t.Context(), &zipped, named(t, "shop"), config)
	if err != nil || !slices.Equal(got.RepoTags, []string{"shop:latest"}) ||
		got.Config.Architecture != runtime.GOARCH || got.Config.Config.Cmd[0] != "/bin/run" {
		t.Errorf("%+v, %v", got, err)
	}
	if root, err := s.RootFS(got.ID); err != nil || listed(t, root)["/bin/run"] != "100755 0:0 1 program" {
		t.Error(err)
	}
	if _, err := s.Import(t.Context(), strings.NewReader("no archive"), nil, config); err == nil {
		t.Error("a text was imported")
	}
	checkFiles(t, s)
}
