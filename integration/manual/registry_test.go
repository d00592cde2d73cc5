package manual

import (
	"archive/tar"
	"bytes"
	"encoding/json"
	"errors"
	"net/http"
	"os"
	"runtime"
	"strings"
	"testing"
	"testing/fstest"
	"time"

	"github.com/opencontainers/go-digest"
	oci "github.com/opencontainers/image-spec/specs-go/v1"

	"github.com/meshswarm/meshswarm/integration/internal/images"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
)

// standIns are the images of Docker Hub that the pages name: an example image, and testdata/NAME.sh, which sets it up
// as Docker Hub's is documented. Other names and tags do not exist.
var standIns = []struct {
	name string
	tags []string
	base []string
	stop string
	// volume is a directory of the user postgres.
	volume string
}{
	{"nginx", []string{"1.28"}, []string{images.Tools, images.Nginx}, "SIGQUIT", ""},
	{"postgres", []string{"17"}, []string{images.Postgres}, "SIGINT", "var/lib/postgresql/data/"},
}

// registry has the responses of a registry by their paths.
type registry map[string][]byte

func (r registry) ServeHTTP(w http.ResponseWriter, req *http.Request) {
	content, ok := r[req.URL.Path]
	if !ok {
		http.NotFound(w, req)
		return
	}
	if strings.Contains(req.URL.Path, "/manifests/") {
		w.Header().Set("Content-Type", oci.MediaTypeImageManifest)
		w.Header().Set("Docker-Content-Digest", digest.FromBytes(content).String())
	}
	http.ServeContent(w, req, "", time.Time{}, bytes.NewReader(content))
}

// add serves content in a directory by its digest.
func (r registry) add(dir, mediaType string, content []byte) oci.Descriptor {
	d := oci.Descriptor{MediaType: mediaType, Digest: digest.FromBytes(content), Size: int64(len(content))}
	r[dir+d.Digest.String()] = content
	return d
}

// serveImages serves the stand-ins at the laptop's address, and returns the address.
func serveImages(t *testing.T, hosts *lab.Hosts) string {
	t.Helper()
	r := registry{"/v2/": nil}
	for _, image := range standIns {
		blobs, manifests := "/v2/library/"+image.name+"/blobs/", "/v2/library/"+image.name+"/manifests/"
		manifest := oci.Manifest{SchemaVersion: 2, MediaType: oci.MediaTypeImageManifest}
		config := oci.Image{
			OS: "linux", Architecture: runtime.GOARCH,
			RootFS: oci.RootFS{Type: "layers"},
			Config: oci.ImageConfig{Cmd: []string{"/bin/sh", "/start"}, StopSignal: image.stop},
		}
		for _, content := range layers(t, image.name, image.volume, image.base) {
			layer := r.add(blobs, oci.MediaTypeImageLayer, content)
			manifest.Layers, config.RootFS.DiffIDs = append(manifest.Layers, layer),
				append(config.RootFS.DiffIDs, layer.Digest)
		}
		for _, tag := range image.tags {
			config.Config.Labels = map[string]string{"version": tag}
			manifest.Config = r.add(blobs, oci.MediaTypeImageConfig, encode(t, config))
			r[manifests+tag] = encode(t, manifest)
			r.add(manifests, oci.MediaTypeImageManifest, r[manifests+tag])
		}
	}
	l := listen(t, hosts, "5000")
	server := &http.Server{Handler: r}
	go server.Serve(l)
	t.Cleanup(func() { server.Close() })
	return l.Addr().String()
}

// layers returns the files of example images, and a layer with the script of a stand-in.
func layers(t *testing.T, name, volume string, base []string) (all [][]byte) {
	t.Helper()
	for _, image := range base {
		path, err := (&images.Builder{Dir: "bin/images"}).File(image)
		if err != nil {
			skiptest.Lacks(t, "%v", err)
		}
		all = append(all, read(t, path))
	}
	var layer bytes.Buffer
	w := tar.NewWriter(&layer)
	script := read(t, "integration/manual/testdata/"+name+".sh")
	var err error
	if volume != "" {
		err = w.WriteHeader(&tar.Header{Typeflag: tar.TypeDir, Name: volume, Mode: 0o700, Uid: 70, Gid: 70})
	}
	if err = errors.Join(err, w.AddFS(fstest.MapFS{"start": {Data: script, Mode: 0o755}}), w.Close()); err != nil {
		t.Fatal(err)
	}
	return append(all, layer.Bytes())
}

func read(t *testing.T, path string) []byte {
	t.Helper()
	content, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return content
}

func encode(t *testing.T, v any) []byte {
	t.Helper()
	text, err := json.Marshal(v)
	if err != nil {
		t.Fatal(err)
	}
	return text
}
