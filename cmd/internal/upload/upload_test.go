package upload_test

import (
	"bytes"
	"context"
	"crypto/sha256"
	"fmt"
	"io"
	"log/slog"
	"math"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/docker/docker/api/types/system"
	"github.com/docker/docker/client"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/api/delta/deltatest"
	"github.com/meshswarm/meshswarm/agent/apiserver"
	"github.com/meshswarm/meshswarm/agent/manager/control"
	"github.com/meshswarm/meshswarm/agent/manager/validate"
	"github.com/meshswarm/meshswarm/agent/node/uploadcache"
	"github.com/meshswarm/meshswarm/cmd/compose"
	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/cmd/internal/image"
	"github.com/meshswarm/meshswarm/cmd/internal/project"
	"github.com/meshswarm/meshswarm/secrets"
)

var quiet = &command.Program{Out: io.Discard, Err: io.Discard}

// traffic is what a command has sent, and what the engine has received.
type traffic struct {
	requests, bytes int
	// archives has the digest of each whole body.
	archives string
}

// node is the API's real server in front of an engine. Commands reach it through a relay that counts.
type node struct {
	remote, local *client.Client
	cacheDir      string

	mu   sync.Mutex
	seen traffic
	// isOld hides the route of the index, and losesBase empties the cache before each upload.
	isOld, losesBase bool
}

// worker is a node without the swarm's store.
type worker struct{ control.LocalNode }

func (worker) Status() control.Status           { return control.Status{} }
func (worker) Cluster() (control.Cluster, bool) { return nil, false }

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func clientOf(l net.Listener) *client.Client {
	host := l.Addr().Network() + "://" + l.Addr().String()
	return must(client.NewClientWithOpts(client.WithHost(host), client.WithVersion("1.47")))
}

func newNode(t *testing.T) *node {
	n := &node{cacheDir: t.TempDir()}
	engine := httptest.NewServer(http.HandlerFunc(n.serveEngine))
	t.Cleanup(engine.Close)

	member := apiserver.Member{Uploads: uploadcache.New(uploadcache.Config{
		Dir: n.cacheDir, Seal: must(secrets.NewSealer(must(secrets.NewSealKey()))),
		Room: func() int64 { return math.MaxInt64 }, LacksStack: func(string) bool { return false },
		Logger: slog.New(slog.DiscardHandler),
	})}
	listener := must(net.Listen("tcp", "127.0.0.1:0"))
	server := must(apiserver.New(apiserver.Config{
		Listener: listener, Node: worker{}, Engine: clientOf(engine.Listener),
		Member: func() (apiserver.Member, bool) { return member, true },
	}))
	var running sync.WaitGroup
	running.Go(func() { _ = server.Run(t.Context()) })
	t.Cleanup(running.Wait)

	relay := httptest.NewServer(n.relay(listener.Addr()))
	t.Cleanup(relay.Close)
	socketDir := must(os.MkdirTemp("", "upload")) // t.TempDir may be too long for a socket
	t.Cleanup(func() { os.RemoveAll(socketDir) })
	socket := must(net.Listen("unix", filepath.Join(socketDir, "socket")))
	go relay.Config.Serve(socket)
	t.Cleanup(func() { socket.Close() })

	n.remote, n.local = clientOf(relay.Listener), clientOf(socket)
	return n
}

func (n *node) relay(to net.Addr) http.HandlerFunc {
	proxy := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: to.String()})
	return func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		r.Body = io.NopCloser(bytes.NewReader(body))

		n.mu.Lock()
		n.seen.requests++
		n.seen.bytes += len(body)
		isOld, losesBase := n.isOld, n.losesBase
		n.mu.Unlock()

		if losesBase && len(body) > 0 {
			os.RemoveAll(n.cacheDir)
		}
		switch {
		case strings.HasSuffix(r.URL.Path, "/swarm"):
			fmt.Fprint(w, `{"ID":"swarm"}`)
		case strings.HasSuffix(r.URL.Path, "/secrets"):
			fmt.Fprint(w, `[]`)
		case isOld && r.URL.Path == api.RouteUploadIndex.Path:
			http.Error(w, `{"message":"page not found"}`, http.StatusNotFound)
		default:
			proxy.ServeHTTP(w, r)
		}
	}
}

// serveEngine has no image until it has got an archive.
func (n *node) serveEngine(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Api-Version", "1.47")
	sum := sha256.New()
	size, err := io.Copy(sum, r.Body)

	n.mu.Lock()
	defer n.mu.Unlock()
	switch {
	case size > 0 || err != nil:
		n.seen.archives += fmt.Sprintf("%x %v;", sum.Sum(nil), err)
		fmt.Fprintln(w, `{"aux":{"ID":"sha256:1"}}`)
	case strings.HasSuffix(r.URL.Path, "/json") && n.seen.archives == "":
		http.Error(w, `{"message":"no such image"}`, http.StatusNotFound)
	default:
		fmt.Fprint(w, `{"Id":"sha256:1"}`)
	}
}

// sender prepares what a command sends of a project's directory app.
type sender func(t *testing.T, dir string) func(context.Context, *client.Client) error

func buildContext(t *testing.T, dir string) func(context.Context, *client.Client) error {
	spec := &compose.Build{
		Context: filepath.Join(dir, "app"), Inline: "FROM scratch", Tag: "web:" + filepath.Base(dir),
		Secrets: map[string][]byte{"token": []byte("sesame")},
	}
	build := must(image.NewBuild(spec, image.DeployersEngine(system.Info{})))
	return func(ctx context.Context, node *client.Client) error {
		_, err := build.Run(ctx, quiet, node, true)
		return err
	}
}

func projectPath(t *testing.T, dir string) func(context.Context, *client.Client) error {
	file := filepath.Join(dir, "compose.yaml")
	text := "services: {web: {image: web, volumes: ['./app:/app:ro']}}"
	if err := os.WriteFile(file, []byte(text), 0o644); err != nil {
		t.Fatal(err)
	}

	var report project.Report
	stack := must(compose.Load(t.Context(), compose.Source{
		Files: []string{file}, Stack: "shop", Rules: validate.Rules{}, Machine: compose.Machine{Remote: true},
		Adapt: func(p *compose.Project) { report = must(project.Adapt(p, &project.Swarm{})) },
	}))
	return func(ctx context.Context, node *client.Client) error {
		return report.Uploads[0].Send(ctx, quiet, node, stack)
	}
}

func (n *node) measure(t *testing.T, send func(context.Context, *client.Client) error, at *client.Client) traffic {
	t.Helper()
	if err := send(t.Context(), at); err != nil {
		t.Fatal(err)
	}

	n.mu.Lock()
	defer n.mu.Unlock()
	seen := n.seen
	n.seen = traffic{}
	return seen
}

func TestTraffic(t *testing.T) {
	const size = 1_500_000
	files := deltatest.NewProject(300, size/300)
	laptop, clone := t.TempDir(), t.TempDir()
	files.Checkout(t, filepath.Join(laptop, "app"), time.Now().Add(-time.Hour))
	files.Edited().Checkout(t, filepath.Join(clone, "app"), time.Now())

	for name, prepare := range map[string]sender{"a build context": buildContext, "a project path": projectPath} {
		t.Run(name, func(t *testing.T) {
			n := newNode(t)
			first, edited := prepare(t, laptop), prepare(t, clone)
			plain := n.measure(t, edited, n.local)
			if plain.bytes < size {
				t.Errorf("a local socket got %d bytes, want all %d as they are", plain.bytes, size)
			}

			if got := n.measure(t, first, n.remote); got.bytes > size*2/3 {
				t.Errorf("the first upload has %d bytes, want %d compressed", got.bytes, size)
			}

			got := n.measure(t, edited, n.remote)
			if got.bytes > 25_000 || got.requests > plain.requests+1 || got.archives != plain.archives {
				t.Errorf("one edited line in a fresh clone: got %+v, want %+v with one more request and at most 25 kB",
					got, plain)
			}

			n.losesBase = true
			if got := n.measure(t, edited, n.remote); got.archives != plain.archives {
				t.Errorf("after the base was lost, the engine got %s, want %s", got.archives, plain.archives)
			}

			n.isOld = true
			if got := n.measure(t, edited, n.remote); got.bytes < size/4 || strings.Count(got.archives, ";") != 1 {
				t.Errorf("a node without the route: got %+v, want one whole upload", got)
			}
		})
	}
}
