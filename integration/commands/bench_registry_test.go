package commands

import (
	"bytes"
	"encoding/json"
	"io"
	"io/fs"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"runtime"
	"testing"

	"github.com/google/go-containerregistry/pkg/registry"
	"github.com/klauspost/compress/gzip"
	"github.com/opencontainers/go-digest"
	oci "github.com/opencontainers/image-spec/specs-go/v1"

	"github.com/meshswarm/meshswarm/integration/internal/images"
	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
)

const (
	// registryAddr is the registry's address on each server.
	registryAddr = "127.0.0.1:5000"
	shellImage   = registryAddr + "/shell:1"
	// fromShell is the setting of a service that runs shellImage.
	fromShell = "image: " + shellImage
)

// imageRegistry is a registry in memory that has shellImage.
type imageRegistry struct {
	handler http.Handler
	// shell is the only layer of shellImage, as a tar archive.
	shell []byte
}

func newRegistry(b *testing.B) *imageRegistry {
	maker := images.Builder{Dir: "bin/images", Source: ".", Out: b.Output()}
	path, err := maker.File(images.Shell)
	if err != nil {
		skiptest.Lacks(b, "%v", err)
	}
	shell, err := os.ReadFile(path)
	check(b, err)

	r := &imageRegistry{handler: registry.New(registry.Logger(log.New(io.Discard, "", 0))), shell: shell}
	r.push(b, "shell")
	return r
}

func (r *imageRegistry) serve(b *testing.B, listener net.Listener) {
	server := &httptest.Server{Listener: listener, Config: &http.Server{Handler: r.handler}}
	server.Start()
	b.Cleanup(server.Close)
}

// push stores shellImage with further layers in a repository. It returns the image's name on the servers, and its ID.
func (r *imageRegistry) push(b *testing.B, repository string, layers ...fs.FS) (image, id string) {
	config := oci.Image{
		OS: "linux", Architecture: runtime.GOARCH,
		Config: oci.ImageConfig{Env: []string{"PATH=/usr/bin:/bin"}, Cmd: []string{"sh"}},
		RootFS: oci.RootFS{Type: "layers"},
	}
	manifest := oci.Manifest{SchemaVersion: 2, MediaType: oci.MediaTypeImageManifest}

	addLayer := func(archive []byte) {
		blob := r.pushBlob(b, repository, oci.MediaTypeImageLayerGzip, gzipped(b, archive))
		manifest.Layers = append(manifest.Layers, blob)
		config.RootFS.DiffIDs = append(config.RootFS.DiffIDs, digest.FromBytes(archive))
	}
	addLayer(r.shell)
	for _, files := range layers {
		addLayer(tarOf(b, files))
	}

	manifest.Config = r.pushBlob(b, repository, oci.MediaTypeImageConfig, jsonOf(b, config))
	r.create(b, http.MethodPut, "/v2/"+repository+"/manifests/1", manifest.MediaType, jsonOf(b, manifest))
	return registryAddr + "/" + repository + ":1", manifest.Config.Digest.String()
}

func (r *imageRegistry) pushBlob(b *testing.B, repository, mediaType string, data []byte) oci.Descriptor {
	blob := oci.Descriptor{MediaType: mediaType, Digest: digest.FromBytes(data), Size: int64(len(data))}
	r.create(b, http.MethodPost, "/v2/"+repository+"/blobs/uploads/?digest="+blob.Digest.String(), mediaType, data)
	return blob
}

func (r *imageRegistry) create(b *testing.B, method, url, mediaType string, data []byte) {
	request := httptest.NewRequest(method, url, bytes.NewReader(data))
	request.Header.Set("Content-Type", mediaType)

	response := httptest.NewRecorder()
	r.handler.ServeHTTP(response, request)
	if response.Code != http.StatusCreated {
		b.Fatalf("%s %s: status %d, want 201: %s", method, url, response.Code, response.Body)
	}
}

func gzipped(b *testing.B, data []byte) []byte {
	var compressed bytes.Buffer
	w := gzip.NewWriter(&compressed)
	_, err := w.Write(data)
	check(b, err)
	check(b, w.Close())
	return compressed.Bytes()
}

func jsonOf(b *testing.B, value any) []byte {
	data, err := json.Marshal(value)
	check(b, err)
	return data
}
