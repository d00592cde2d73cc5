package imagestore

import (
	"bytes"
	"cmp"
	"compress/gzip"
	"context"
	"crypto/tls"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"io"
	"log"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"net/url"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/containerd/errdefs"
	"github.com/distribution/reference"
	"github.com/docker/docker/api/types/registry"
	"github.com/docker/docker/pkg/jsonmessage"
	ggcr "github.com/google/go-containerregistry/pkg/registry"
	"github.com/opencontainers/go-digest"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"
	"google.golang.org/grpc/test/bufconn"
)

func TestMain(m *testing.M) {
	retryDelay, silence = time.Millisecond, 10*time.Second
	patience, shortPatience = 0, 0
	lookup = func(_ context.Context, _, host string) ([]netip.Addr, error) {
		addr, err := netip.ParseAddr(map[string]string{"lan.test": "10.77.0.5", "here.test": "127.0.0.1"}[host])
		return []netip.Addr{addr}, err
	}
	os.Exit(m.Run())
}

func open(t testing.TB) *Store {
	t.Helper()
	s, err := Open(t.TempDir(), slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { s.Close() })
	return s
}

// checkFiles verifies that the store has exactly the files that its images need.
func checkFiles(t testing.TB, s *Store) {
	t.Helper()
	want := map[string]bool{}
	for _, e := range s.images {
		for _, f := range e.files {
			want[f] = true
		}
	}
	for _, dir := range []string{blobsDir, rootsDir, tempDir} {
		list, err := os.ReadDir(filepath.Join(s.dir, dir))
		if err != nil {
			t.Fatal(err)
		}
		for _, f := range list {
			if path := filepath.Join(s.dir, dir, f.Name()); !want[path] {
				t.Errorf("%s/%s is left behind", dir, f.Name())
			} else {
				delete(want, path)
			}
		}
	}
	for f := range want {
		t.Errorf("%s is missing", f)
	}
}

// builtImage is an image or an index with images, as registries have it.
type builtImage struct {
	kind, arch string
	manifest   []byte
	config     []byte
	layers     [][]byte
	images     []builtImage
}

// built is an image with layers, compressed with gzip, for a platform.
func built(t testing.TB, arch string, layers ...[]file) builtImage {
	t.Helper()
	i := builtImage{kind: ocispec.MediaTypeImageManifest, arch: arch}
	config := ocispec.Image{OS: "linux", Architecture: arch}
	config.Config.Cmd = []string{"/bin/run"}
	config.RootFS.Type = "layers"
	manifest := ocispec.Manifest{MediaType: i.kind, Layers: []ocispec.Descriptor{},
		SchemaVersion: 2}
	for _, l := range layers {
		plain := archived(t, l...)
		config.RootFS.DiffIDs = append(config.RootFS.DiffIDs, digest.FromBytes(plain))
		var b bytes.Buffer
		w := gzip.NewWriter(&b)
		if _, err := w.Write(plain); err != nil || w.Close() != nil {
			t.Fatal(err)
		}
		i.layers = append(i.layers, b.Bytes())
		manifest.Layers = append(manifest.Layers, descriptor(ocispec.MediaTypeImageLayerGzip, b.Bytes()))
	}
	i.config = encoded(t, config)
	manifest.Config = descriptor(ocispec.MediaTypeImageConfig, i.config)
	i.manifest = encoded(t, manifest)
	return i
}

// indexOf is an index with images.
func indexOf(t testing.TB, images ...builtImage) builtImage {
	t.Helper()
	index := ocispec.Index{MediaType: ocispec.MediaTypeImageIndex,
		SchemaVersion: 2}
	for _, i := range images {
		d := descriptor(i.kind, i.manifest)
		d.Platform = &ocispec.Platform{OS: "linux", Architecture: i.arch}
		index.Manifests = append(index.Manifests, d)
	}
	return builtImage{kind: index.MediaType, manifest: encoded(t, index), images: images}
}

func (i builtImage) digest() string     { return digest.FromBytes(i.manifest).String() }
func (i builtImage) id() digest.Digest  { return digest.FromBytes(i.config) }
func (i builtImage) layer(n int) string { return short(digest.FromBytes(i.layers[n])) }

func descriptor(kind string, data []byte) ocispec.Descriptor {
	return ocispec.Descriptor{MediaType: kind, Digest: digest.FromBytes(data), Size: int64(len(data))}
}

func encoded(t testing.TB, v any) []byte {
	t.Helper()
	data, err := json.Marshal(v)
	if err != nil {
		t.Fatal(err)
	}
	return data
}

// serve starts a registry, and returns its host. wrap may change what it answers.
func serve(t testing.TB, wrap func(http.Handler) http.Handler) string {
	t.Helper()
	server := httptest.NewServer(registryHandler(wrap))
	t.Cleanup(server.Close)
	return strings.TrimPrefix(server.URL, "http://")
}

// serveInMemory is serve for a bubbletest, whose clock stands still while a goroutine reads from a socket. All
// connections of the test lead to this registry.
func serveInMemory(t *testing.T, wrap func(http.Handler) http.Handler) string {
	ln := bufconn.Listen(1 << 20)
	server := &http.Server{Handler: registryHandler(wrap)}
	var serving sync.WaitGroup
	serving.Go(func() { _ = server.Serve(ln) })
	before := http.DefaultTransport
	http.DefaultTransport = &http.Transport{
		DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) { return ln.DialContext(ctx) },
		// The server ends each request with a deadline in the past. bufconn applies that from a timer, which may fire
		// after the deadline is lifted, and cancel the connection's next request.
		DisableKeepAlives: true,
	}
	t.Cleanup(func() {
		http.DefaultTransport = before
		_ = server.Close()
		serving.Wait()
		<-time.After(time.Minute) // net/http lingers before it closes a connection, and the bubble must end empty
	})
	return "127.0.0.1:0" // no real socket has this port
}

func registryHandler(wrap func(http.Handler) http.Handler) http.Handler {
	h := ggcr.New(ggcr.Logger(log.New(io.Discard, "", 0)))
	if wrap != nil {
		return wrap(h)
	}
	return h
}

// push adds an image or an index to a registry, and returns its name for the store. The URL may contain a login.
func push(t testing.TB, registry, path string, image builtImage) reference.Named {
	t.Helper()
	if !strings.Contains(registry, "://") {
		registry = "http://" + registry
	}
	repository, tag, _ := strings.Cut(path, ":")
	upload(t, registry+"/v2/"+repository, cmp.Or(tag, "latest"), image)
	u, err := url.Parse(registry)
	if err != nil {
		t.Fatal(err)
	}
	return named(t, u.Host+"/"+path)
}

func upload(t testing.TB, repository, version string, image builtImage) {
	t.Helper()
	send := func(method, url, kind string, data []byte) {
		req, err := http.NewRequestWithContext(t.Context(), method, url, bytes.NewReader(data))
		if err != nil {
			t.Fatal(err)
		}
		req.Header.Set("Content-Type", kind)
		transport := http.DefaultTransport.(*http.Transport).Clone() // serveInMemory replaces it
		transport.TLSClientConfig = &tls.Config{InsecureSkipVerify: true}
		client := http.Client{Transport: transport}
		defer client.CloseIdleConnections()
		resp, err := client.Do(req)
		if err != nil {
			t.Fatal(err)
		}
		resp.Body.Close()
		if resp.StatusCode != http.StatusCreated {
			t.Fatalf("%s %s: %s", method, url, resp.Status)
		}
	}
	for _, i := range image.images {
		upload(t, repository, i.digest(), i)
	}
	if image.config != nil {
		for _, b := range append(image.layers, image.config) {
			send(http.MethodPost, repository+"/blobs/uploads/?digest="+digest.FromBytes(b).String(), "", b)
		}
	}
	send(http.MethodPut, repository+"/manifests/"+version, image.kind, image.manifest)
}

func named(t testing.TB, name string) reference.Named {
	t.Helper()
	ref, err := reference.ParseNormalizedNamed(name)
	if err != nil {
		t.Fatal(err)
	}
	return ref
}

var one = []file{{name: "bin/", mode: 0o755}, {name: "bin/run", data: "program", mode: 0o755}}

// messages collects what users see: the texts with their layers, each once.
type messages struct{ list []string }

func (m *messages) add(j jsonmessage.JSONMessage) {
	text := strings.TrimSpace(j.ID + " " + j.Status + j.Stream)
	if j.Progress == nil {
		m.list = append(m.list, text)
	}
}

func TestLogin(t *testing.T) {
	host := serve(t, func(h http.Handler) http.Handler {
		return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if u, p, _ := r.BasicAuth(); u != "anna" || p != "secret" {
				w.Header().Set("WWW-Authenticate", `Basic realm="here"`)
				w.WriteHeader(http.StatusUnauthorized)
				return
			}
			h.ServeHTTP(w, r)
		})
	})
	login := registry.AuthConfig{Username: "anna", Password: "secret"}
	ref := push(t, "http://anna:secret@"+host, "shop:1", built(t, runtime.GOARCH, one))
	s := open(t)
	for _, wrong := range []registry.AuthConfig{{}, {Username: "anna", Password: "wrong"}} {
		_, err := s.Pull(t.Context(), ref, PullOptions{Auth: wrong}, nil)
		if !strings.Contains(errText(err), "pull access denied for "+host+"/shop, repository does not exist") {
			t.Errorf("login %v: %v", wrong, err)
		}
		if err := Login(t.Context(), host, PullOptions{Auth: wrong}); !errdefs.IsUnauthorized(err) {
			t.Errorf("login %v alone: %v", wrong, err)
		}
	}
	if err := Login(t.Context(), host, PullOptions{Auth: login}); err != nil {
		t.Error(err)
	}
	if _, err := s.Pull(t.Context(), ref, PullOptions{Auth: login}, nil); err != nil {
		t.Fatal(err)
	}
	checkFiles(t, s)
	found, err := s.Distribution(t.Context(), ref, PullOptions{Auth: login})
	if err != nil || len(found.Platforms) != 1 || found.Platforms[0].Architecture != runtime.GOARCH ||
		s.List()[0].RepoDigests[0] != host+"/shop@"+found.Descriptor.Digest.String() {
		t.Errorf("in the registry: %+v, %v", found, err)
	}
}

// TestToken: a login as at Docker Hub, with tokens that end in the middle of a pull.
func TestToken(t *testing.T) {
	var given atomic.Int64
	// Each blob takes the first token that it sees for expired, in whatever order the downloads come.
	var expired sync.Map
	valid := func(r *http.Request) bool {
		var token int64
		if _, err := fmt.Sscanf(r.Header.Get("Authorization"), "Bearer %d", &token); err != nil {
			return false
		}
		first, _ := expired.LoadOrStore(r.URL.Path, token)
		return token <= given.Load() && (token != first || !strings.Contains(r.URL.Path, "/blobs/"))
	}
	host := ""
	host = serve(t, func(h http.Handler) http.Handler {
		return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path == "/token" {
				u, p, _ := r.BasicAuth()
				if u != "anna" || p != "secret" || r.URL.Query().Get("scope") != "repository:team/shop:pull" {
					w.WriteHeader(http.StatusUnauthorized)
					return
				}
				fmt.Fprintf(w, `{"token":"%d"}`, given.Add(1))
				return
			}
			own := r.Method != http.MethodGet && r.Method != http.MethodHead // the test's push
			if !own && !valid(r) {
				w.Header().Set("WWW-Authenticate", `Bearer realm="http://`+host+`/token",service="here"`)
				w.WriteHeader(http.StatusUnauthorized)
				return
			}
			h.ServeHTTP(w, r)
		})
	})
	ref := push(t, host, "team/shop:1", built(t, runtime.GOARCH, one, []file{{name: "x"}}))
	s := open(t)
	if _, err := s.Pull(t.Context(), ref, PullOptions{}, nil); err == nil ||
		!strings.Contains(err.Error(), "pull access denied for "+host+"/team/shop") {
		t.Error(err)
	}
	login := registry.AuthConfig{Username: "anna", Password: "secret"}
	if _, err := s.Pull(t.Context(), ref, PullOptions{Auth: login}, nil); err != nil {
		t.Error(err)
	}
	checkFiles(t, s)
}

// away makes all connections of the store to other machines end at a server of the test.
func away(t *testing.T, server *httptest.Server) {
	t.Helper()
	tr := http.DefaultTransport.(*http.Transport)
	before, proxy := tr.DialContext, tr.Proxy
	tr.Proxy = nil
	tr.DialContext = func(ctx context.Context, network, _ string) (net.Conn, error) {
		return before(ctx, network, server.Listener.Addr().String())
	}
	t.Cleanup(func() { tr.DialContext, tr.Proxy = before, proxy })
}

func TestTLS(t *testing.T) {
	server := httptest.NewTLSServer(ggcr.New(ggcr.Logger(log.New(io.Discard, "", 0))))
	defer server.Close()
	server.Config.ErrorLog = log.New(io.Discard, "", 0)
	local := server.Listener.Addr().String()
	push(t, server.URL, "shop:1", built(t, runtime.GOARCH, one))
	if _, err := open(t).Pull(t.Context(), named(t, local+"/shop:1"), PullOptions{}, nil); err != nil {
		t.Errorf("on this machine, any certificate is right: %v", err)
	}

	away(t, server)
	ref, certs := named(t, "example.com:5000/shop:1"), t.TempDir() // example.com is in the server's certificate
	if _, err := open(t).Pull(t.Context(), ref, PullOptions{Certs: []string{t.TempDir(), certs}}, nil); err == nil ||
		!strings.Contains(err.Error(), "certificate signed by unknown authority") {
		t.Errorf("an unknown certificate: %v", err)
	}
	if _, err := open(t).Pull(t.Context(), ref, PullOptions{Insecure: []string{"example.com"}}, nil); err == nil {
		t.Error("a registry at another port is insecure, too")
	}
	if _, err := open(t).Pull(t.Context(), ref, PullOptions{Insecure: []string{"example.com:5000"}}, nil); err != nil {
		t.Errorf("an insecure registry: %v", err)
	}
	dir := filepath.Join(certs, "example.com:5000")
	ca := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw})
	if err := os.Mkdir(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(dir, "ca.crt"), ca, 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := open(t).Pull(t.Context(), ref, PullOptions{Certs: []string{t.TempDir(), certs}}, nil); err != nil {
		t.Errorf("with the registry's certificate: %v", err)
	}
}

// TestWithoutTLS: only registries on this machine and those in the list may do without TLS.
func TestWithoutTLS(t *testing.T) {
	server := httptest.NewServer(ggcr.New(ggcr.Logger(log.New(io.Discard, "", 0))))
	defer server.Close()
	push(t, server.Listener.Addr().String(), "shop:1", built(t, runtime.GOARCH, one))
	away(t, server)
	for _, host := range []string{"10.1.2.3:5000", "registry.local", "registry.example:5000", "lan.test"} {
		_, err := open(t).Pull(t.Context(), named(t, host+"/shop:1"), PullOptions{}, nil)
		if err == nil {
			t.Errorf("%s: no error", host)
		}
	}
	for host, list := range map[string][]string{
		"10.1.2.3:5000": {"10.0.0.0/8"}, "registry.example:5000": {"registry.example:5000"}, "localhost:5000": nil,
		"127.9.9.9:5000": nil, "lan.test:5000": {"10.77.0.0/24"}, "here.test": nil,
	} {
		if _, err := open(t).Pull(t.Context(), named(t, host+"/shop:1"), PullOptions{Insecure: list}, nil); err != nil {
			t.Errorf("%s: %v", host, err)
		}
	}
}

func TestMirror(t *testing.T) {
	image := built(t, runtime.GOARCH, one)
	host, empty := serve(t, nil), serve(t, nil)
	push(t, host, "library/shop:1", image)
	s := open(t)
	o := PullOptions{Mirrors: []string{"http://" + empty, "http://" + host}}
	got, err := s.Pull(t.Context(), named(t, "shop:1"), o, nil)
	if err != nil {
		t.Fatal(err)
	}
	if got.RepoTags[0] != "shop:1" || got.RepoDigests[0] != "shop@"+image.digest() {
		t.Errorf("%+v", got)
	}
}

// breaking breaks off each answer with a blob after some bytes. With deaf, it always sends from the beginning.
func breaking(after int64, deaf bool, sent *atomic.Int64) func(http.Handler) http.Handler {
	return func(h http.Handler) http.Handler {
		return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.Method != http.MethodGet || !strings.Contains(r.URL.Path, "/blobs/") {
				h.ServeHTTP(w, r)
				return
			}
			if deaf {
				r.Header.Del("Range")
			}
			h.ServeHTTP(&limited{ResponseWriter: w, left: after, sent: sent}, r)
		})
	}
}

type limited struct {
	http.ResponseWriter
	left int64
	sent *atomic.Int64
}

func (l *limited) Write(b []byte) (int, error) {
	n, _ := l.ResponseWriter.Write(b[:min(int64(len(b)), l.left)])
	l.sent.Add(int64(n))
	l.left -= int64(n)
	if n < len(b) {
		panic(http.ErrAbortHandler)
	}
	return n, nil
}

func TestResume(t *testing.T) {
	noise := make([]byte, 1<<20)
	for i, x := 0, uint32(1); i < len(noise); i++ {
		x = x*1664525 + 1013904223
		noise[i] = byte(x >> 24)
	}
	image := built(t, runtime.GOARCH, []file{{name: "noise", data: string(noise)}})
	var sent atomic.Int64
	s := open(t)
	ref := push(t, serve(t, breaking(300<<10, false, &sent)), "shop:1", image)
	if _, err := s.Pull(t.Context(), ref, PullOptions{}, nil); err != nil {
		t.Fatal(err)
	}
	if n := sent.Load(); n > 5<<18 {
		t.Errorf("%d bytes were sent for one MiB", n)
	}
	checkFiles(t, s)

	s = open(t)
	ref = push(t, serve(t, breaking(300<<10, true, &sent)), "shop:1", image)
	if _, err := s.Pull(t.Context(), ref, PullOptions{}, nil); !strings.Contains(errText(err), "unexpected EOF") {
		t.Errorf("a registry that always breaks off: %v", err)
	}
	s.abandon("")
	checkFiles(t, s)
}
