package imagecopy

import (
	"archive/tar"
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"path"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	cerrdefs "github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/events"
	dockerimage "github.com/docker/docker/api/types/image"
	"github.com/docker/docker/client"
)

// file is a file in an archive.
type file struct {
	name, data, link string
	kind             byte
}

func archive(t testing.TB, files ...file) []byte {
	t.Helper()
	var b bytes.Buffer
	w := tar.NewWriter(&b)
	for _, f := range files {
		if f.kind == 0 {
			f.kind = tar.TypeReg
		}
		header := &tar.Header{
			Name: f.name, Size: int64(len(f.data)), Typeflag: f.kind, Linkname: f.link, Mode: 0o600,
		}
		if err := w.WriteHeader(header); err != nil {
			t.Fatal(err)
		}
		if _, err := w.Write([]byte(f.data)); err != nil {
			t.Fatal(err)
		}
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	return b.Bytes()
}

func hashOf(data string) string {
	sum := sha256.Sum256([]byte(data))
	return hex.EncodeToString(sum[:])
}

// built is an image in the format of Docker's classic store: its ID and archive.
func built(t testing.TB, layer string, tags ...string) (id string, data []byte) {
	t.Helper()
	config := fmt.Sprintf(`{"rootfs":{"diff_ids":["sha256:%s"]}}`, hashOf(layer))
	id = hashOf(config)
	m, err := json.Marshal([]manifest{{Config: id + ".json", RepoTags: tags, Layers: []string{"l1/layer.tar"}}})
	if err != nil {
		t.Fatal(err)
	}
	return "sha256:" + id, archive(t, file{name: "l1/", kind: tar.TypeDir}, file{name: "l1/layer.tar", data: layer},
		file{name: id + ".json", data: config}, file{name: fileManifest, data: string(m)})
}

// builtOCI is an image for several platforms in the format of containerd's store, with a signature. layers are by
// architecture. It returns the image's ID, and that of the configuration for each architecture.
func builtOCI(t testing.TB, layers map[string]string, tag string) (id string, configs map[string]string, data []byte) {
	t.Helper()
	configs = map[string]string{}
	var files []file
	blob := func(v any) descriptor {
		text, ok := v.(string)
		if !ok {
			b, err := json.Marshal(v)
			if err != nil {
				t.Fatal(err)
			}
			text = string(b)
		}
		d := descriptor{Digest: "sha256:" + hashOf(text), Size: int64(len(text))}
		files = append(files, file{name: d.file(), data: text})
		return d
	}
	image := func(layer string) (manifest, config descriptor) {
		config = blob(map[string]any{"rootfs": map[string]any{"diff_ids": []string{"sha256:" + hashOf(layer)}}})
		return blob(map[string]any{"config": config, "layers": []any{blob(layer)}}), config
	}
	attestation, _ := image("how it was built")
	list := []any{
		map[string]any{
			"digest":   attestation.Digest,
			"platform": map[string]string{"architecture": "unknown", "os": "unknown"},
		},
	}
	for arch, layer := range layers {
		m, c := image(layer)
		configs[arch] = c.Digest
		list = append(
			list,
			map[string]any{"digest": m.Digest, "platform": map[string]string{"architecture": arch, "os": "linux"}},
		)
	}
	index := blob(map[string]any{"manifests": list})
	signature := blob("{}")
	text, err := json.Marshal(map[string]any{"schemaVersion": 2, "manifests": []any{
		map[string]any{"digest": signature.Digest, "size": signature.Size},
		map[string]any{
			"digest":      index.Digest,
			"size":        index.Size,
			"annotations": map[string]string{"io.containerd.image.name": tag},
		},
	}})
	if err != nil {
		t.Fatal(err)
	}
	files = append(
		files,
		file{name: fileLayout, data: "{}"},
		file{name: fileIndex, data: string(text)},
		file{
			name: fileManifest,
			data: fmt.Sprintf(`[{"Config":%q,"RepoTags":[%q],"Layers":[]}]`, signature.file(), tag),
		},
	)
	return index.Digest, configs, archive(t, files...)
}

// fakeEngine stores archives, and checks them like Docker's engine when it loads them.
type fakeEngine struct {
	// containerd: images are stored by their manifests, and each name has a digest. Otherwise by their configurations.
	containerd bool
	// podman: each name has a digest here, too: that of a manifest.
	podman bool
	// readsAll: the engine does not skip the layers of an archive that it has.
	readsAll bool
	mu       sync.Mutex
	images   map[string][]byte // by ID
	tags     map[string]string // name → ID
	// diffIDs are the layers of each image, by ID. They are computed once, because an inspection that reads the archive
	// can exceed requestTimeout under the race detector.
	diffIDs map[string][]string
	// tagged is when each image last got a name, by ID, if a test has said so.
	tagged map[string]time.Time
	// digests are those in registries, by ID.
	digests map[string][]string
	// manifests are reported for each image, as by Docker 28 with containerd's store.
	manifests []dockerimage.ManifestSummary
	// size is the reported size of each image; zero: the length of its archive.
	size  int64
	saves int
	// save and load replace the engine's functions if they are set, to fail or to wait.
	save func(id string) (io.ReadCloser, error)
	load error
	// inUse is the image of a container.
	inUse  string
	events chan events.Message
}

func newFakeEngine() *fakeEngine {
	return &fakeEngine{
		images: map[string][]byte{}, tags: map[string]string{}, digests: map[string][]string{},
		diffIDs: map[string][]string{}, events: make(chan events.Message), tagged: map[string]time.Time{},
	}
}

func (e *fakeEngine) add(id string, data []byte, tags ...string) {
	diffIDs, _ := layersIn(data, id)
	e.mu.Lock()
	defer e.mu.Unlock()
	e.images[id] = data
	e.diffIDs[id] = diffIDs
	for _, t := range tags {
		e.tags[t] = id
	}
}

func (e *fakeEngine) has(name string) string {
	e.mu.Lock()
	defer e.mu.Unlock()
	if id := e.tags[name]; id != "" {
		return id
	}
	for id, digests := range e.digests {
		for _, d := range digests {
			if DigestOf(name) != "" && len(digestsOf([]string{d}, name)) > 0 && DigestOf(name) != name &&
				DigestOf(d) == DigestOf(name) {
				return id
			}
		}
	}
	if _, ok := e.images[name]; ok {
		return name
	}
	return ""
}

func (e *fakeEngine) ImageInspect(
	_ context.Context, name string, _ ...client.ImageInspectOption,
) (dockerimage.InspectResponse, error) {
	id := e.has(name)
	e.mu.Lock()
	defer e.mu.Unlock()
	if id == "" {
		return dockerimage.InspectResponse{}, cerrdefs.ErrNotFound
	}
	r := dockerimage.InspectResponse{
		ID:           id,
		Size:         max(e.size, int64(len(e.images[id]))),
		RepoDigests:  e.digests[id],
		Architecture: "amd64",
		Os:           "linux",
	}
	r.RootFS.Layers, r.Manifests = e.diffIDs[id], e.manifests
	r.Metadata.LastTagTime = e.tagged[id]
	for t, of := range e.tags {
		if of == id {
			r.RepoTags = append(r.RepoTags, t)
			repository, _, _ := strings.Cut(t, ":")
			switch {
			case e.containerd:
				r.RepoDigests = append(r.RepoDigests, repository+"@"+id)
			case e.podman:
				r.RepoDigests = append(
					r.RepoDigests,
					"docker.io/library/"+repository+"@sha256:"+hashOf("manifest of "+id),
				)
			}
		}
	}
	return r, nil
}

func (e *fakeEngine) ImageSave(_ context.Context, ids []string, _ ...client.ImageSaveOption) (io.ReadCloser, error) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.saves++
	if e.save != nil {
		return e.save(ids[0])
	}
	return io.NopCloser(bytes.NewReader(e.images[ids[0]])), nil
}

func (e *fakeEngine) ImageLoad(
	_ context.Context, r io.Reader, _ ...client.ImageLoadOption,
) (dockerimage.LoadResponse, error) {
	loaded := ""
	answer := func(err error) (dockerimage.LoadResponse, error) {
		text := fmt.Sprintf(`{"stream":"Loaded image ID: %s\n"}`, loaded)
		if err != nil {
			text = fmt.Sprintf(`{"errorDetail":{"message":%q}}`, err)
		}
		return dockerimage.LoadResponse{Body: io.NopCloser(strings.NewReader(text))}, nil
	}
	if e.load != nil {
		return answer(e.load)
	}
	data, err := io.ReadAll(r)
	if err != nil {
		return dockerimage.LoadResponse{}, err
	}
	files := map[string]string{}
	for in := tar.NewReader(bytes.NewReader(data)); ; {
		h, err := in.Next()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return answer(err)
		}
		b, err := io.ReadAll(in)
		if err != nil {
			return answer(err)
		}
		files[path.Clean(h.Name)] = string(b)
	}
	var index struct{ Manifests []descriptor }
	if e.containerd && json.Unmarshal([]byte(files[fileIndex]), &index) == nil {
		for _, m := range index.Manifests {
			if "sha256:"+hashOf(files[m.file()]) != m.Digest {
				return answer(errors.New("content digest not found"))
			}
			loaded = m.Digest
			e.add(loaded, data)
		}
		return answer(nil)
	}
	var images []manifest
	if err := json.Unmarshal([]byte(files[fileManifest]), &images); err != nil {
		return answer(err)
	}
	for _, m := range images {
		config := files[m.Config]
		if data, err = e.completed(m, files); err != nil {
			return answer(err)
		}
		loaded = "sha256:" + hashOf(config)
		if e.containerd {
			loaded = "sha256:" + hashOf(files["made"])
		}
		e.add(loaded, data, m.RepoTags...)
	}
	return answer(nil)
}

func (e *fakeEngine) ImageTag(_ context.Context, image, name string) error {
	id := e.has(image)
	e.mu.Lock()
	defer e.mu.Unlock()
	e.tags[name] = id
	return nil
}

func (e *fakeEngine) all() []string {
	e.mu.Lock()
	defer e.mu.Unlock()
	var out []string
	for id := range e.images {
		out = append(out, id)
	}
	slices.Sort(out)
	return out
}
