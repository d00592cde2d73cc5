package chaos

import (
	"archive/tar"
	"bytes"
	"encoding/json"
	"errors"
	"net"
	"net/http"
	"os"
	"runtime"
	"strings"
	"sync"
	"testing"
	"testing/fstest"
	"time"

	"github.com/opencontainers/go-digest"
	oci "github.com/opencontainers/image-spec/specs-go/v1"

	"github.com/meshswarm/meshswarm/integration/internal/images"
	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
)

// outageKind is how a registry fails.
type outageKind string

const (
	noOutage outageKind = ""
	busy     outageKind = "answers with 503"
	hangsUp  outageKind = "drops each connection"
	offline  outageKind = "does not listen"
)

// registry is a public registry on a loopback address. Each of its images is a shell and the file /app/release.
type registry struct {
	t      *testing.T
	addr   string
	shell  []byte
	server *http.Server

	mu sync.Mutex
	// responses has the manifests and blobs by their paths.
	responses map[string][]byte
	outage    outageKind
}

func newRegistry(t *testing.T) *registry {
	path, err := (&images.Builder{Dir: "bin/images"}).File(images.Shell)
	if err != nil {
		skiptest.Lacks(t, "%v", err)
	}
	shell, err := os.ReadFile(path)
	check(t, err)

	// The port is below those of outgoing connections, so nothing takes it during an outage.
	r := &registry{t: t, addr: "127.0.0.1:5108", shell: shell, responses: map[string][]byte{"/v2/": nil}}
	r.listen()
	t.Cleanup(func() { r.server.Close() })
	return r
}

func (r *registry) listen() {
	listener, err := net.Listen("tcp", r.addr)
	check(r.t, err)

	server := &http.Server{Handler: r}
	go func() { _ = server.Serve(listener) }() // it ends with the server
	r.server = server
}

func (r *registry) ServeHTTP(w http.ResponseWriter, req *http.Request) {
	r.mu.Lock()
	content, exists := r.responses[req.URL.Path]
	outage := r.outage
	r.mu.Unlock()

	switch {
	case outage == hangsUp:
		panic(http.ErrAbortHandler)
	case outage == busy:
		http.Error(w, "try again later", http.StatusServiceUnavailable)
	case !exists:
		http.NotFound(w, req)
	default:
		if strings.Contains(req.URL.Path, "/manifests/") {
			w.Header().Set("Content-Type", oci.MediaTypeImageManifest)
			w.Header().Set("Docker-Content-Digest", digest.FromBytes(content).String())
		}
		http.ServeContent(w, req, "", time.Time{}, bytes.NewReader(content))
	}
}

// setOutage begins an outage, or ends it.
func (r *registry) setOutage(kind outageKind) {
	r.mu.Lock()
	before := r.outage
	r.outage = kind
	r.mu.Unlock()

	if before == offline {
		r.listen()
	}
	if kind == offline {
		check(r.t, r.server.Close())
	}
}

func (r *registry) isDown() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.outage != noOutage
}

// push gives a tag to a new image whose /app/release has the given content.
func (r *registry) push(repository, tag, release string) {
	var top bytes.Buffer
	w := tar.NewWriter(&top)
	files := fstest.MapFS{"app": {Mode: os.ModeDir | 0o755}, "app/release": {Data: []byte(release), Mode: 0o644}}
	check(r.t, errors.Join(w.AddFS(files), w.Close()))

	r.mu.Lock()
	defer r.mu.Unlock()

	blobs := "/v2/" + repository + "/blobs/"
	manifest := oci.Manifest{SchemaVersion: 2, MediaType: oci.MediaTypeImageManifest}
	config := oci.Image{
		OS: "linux", Architecture: runtime.GOARCH,
		RootFS: oci.RootFS{Type: "layers"},
		Config: oci.ImageConfig{Env: []string{"PATH=/bin"}},
	}
	for _, content := range [][]byte{r.shell, top.Bytes()} {
		layer := r.addLocked(blobs, oci.MediaTypeImageLayer, content)
		manifest.Layers = append(manifest.Layers, layer)
		config.RootFS.DiffIDs = append(config.RootFS.DiffIDs, layer.Digest)
	}
	manifest.Config = r.addLocked(blobs, oci.MediaTypeImageConfig, encode(r.t, config))

	manifests := "/v2/" + repository + "/manifests/"
	r.responses[manifests+tag] = encode(r.t, manifest)
	r.addLocked(manifests, oci.MediaTypeImageManifest, r.responses[manifests+tag])
}

// addLocked serves content in a directory by its digest.
func (r *registry) addLocked(dir, mediaType string, content []byte) oci.Descriptor {
	d := oci.Descriptor{MediaType: mediaType, Digest: digest.FromBytes(content), Size: int64(len(content))}
	r.responses[dir+d.Digest.String()] = content
	return d
}

func encode(t *testing.T, v any) []byte {
	t.Helper()
	text, err := json.Marshal(v)
	check(t, err)
	return text
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
