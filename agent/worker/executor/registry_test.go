package executor_test

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	dockerimage "github.com/docker/docker/api/types/image"
	"github.com/docker/docker/api/types/registry"
	"github.com/docker/docker/client"

	"github.com/meshswarm/meshswarm/agent/worker/executor"
	"github.com/meshswarm/meshswarm/agent/worker/imagecopy"
	"github.com/meshswarm/meshswarm/agent/worker/workertest"
	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
)

const registryPassword = "canary-password"

func digestOf(b []byte) string {
	sum := sha256.Sum256(b)
	return "sha256:" + hex.EncodeToString(sum[:])
}

// startRegistry serves one image, team/private:1, to clients with the password, and returns its address. It has as much
// of the distribution protocol as a pull needs.
func startRegistry(t *testing.T) string {
	t.Helper()
	var layer, packed bytes.Buffer
	w := tar.NewWriter(&layer)
	if err := w.WriteHeader(&tar.Header{Name: "hello", Mode: 0o644, Size: 5}); err != nil {
		t.Fatal(err)
	}
	fmt.Fprint(w, "hello")
	w.Close()
	z := gzip.NewWriter(&packed)
	_, _ = z.Write(layer.Bytes())
	z.Close()
	encode := func(v any) []byte {
		b, err := json.Marshal(v)
		if err != nil {
			t.Fatal(err)
		}
		return b
	}
	config := encode(map[string]any{
		"architecture": "amd64",
		"os":           "linux",
		"config":       map[string]any{"Labels": map[string]string{"meshswarm.test": "docker"}},
		"rootfs":       map[string]any{"type": "layers", "diff_ids": []string{digestOf(layer.Bytes())}},
	})
	describe := func(kind string, b []byte) map[string]any {
		return map[string]any{"mediaType": kind, "size": len(b), "digest": digestOf(b)}
	}
	const kind = "application/vnd.docker.distribution.manifest.v2+json"
	manifest := encode(map[string]any{
		"schemaVersion": 2,
		"mediaType":     kind,
		"config":        describe("application/vnd.docker.container.image.v1+json", config),
		"layers":        []any{describe("application/vnd.docker.image.rootfs.diff.tar.gzip", packed.Bytes())},
	})
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if user, password, _ := r.BasicAuth(); user != "me" || password != registryPassword {
			w.Header().Set("WWW-Authenticate", `Basic realm="test"`)
			w.WriteHeader(http.StatusUnauthorized)
			return
		}
		switch path := strings.TrimPrefix(r.URL.Path, "/v2/"); path {
		case "":
		case "team/private/manifests/1", "team/private/manifests/" + digestOf(manifest):
			w.Header().Set("Content-Type", kind)
			w.Header().Set("Docker-Content-Digest", digestOf(manifest))
			_, _ = w.Write(manifest)
		case "team/private/blobs/" + digestOf(config):
			_, _ = w.Write(config)
		case "team/private/blobs/" + digestOf(packed.Bytes()):
			_, _ = w.Write(packed.Bytes())
		default:
			w.WriteHeader(http.StatusNotFound)
		}
	}))
	t.Cleanup(s.Close)
	return strings.TrimPrefix(s.URL, "http://")
}

// A task's image is pulled with the credentials of its service, and with no others.
func TestPullWithCredentials(t *testing.T) {
	t.Parallel()
	api := engine(t)
	info, err := api.Info(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	if slices.Contains(info.SecurityOptions, "name=rootless") {
		skiptest.Elsewhere(t, "a rootless engine does not reach a registry at this machine's 127.0.0.1")
	}
	name := startRegistry(t) + "/team/private:1"
	t.Cleanup(func() { _, _ = api.ImageRemove(context.Background(), name, dockerimage.RemoveOptions{}) })
	e := newNode(t, api, nil).life(t)
	for _, tt := range []struct{ password, problem string }{
		{"", "image " + name + ": not on this node and cannot be pulled: "},
		{"wrong", "image " + name + ": not on this node and cannot be pulled: "},
		{registryPassword, ""},
	} {
		at := workertest.NewTask("/hello")
		at.Spec.ContainerSpec.Image = name
		if tt.password != "" {
			auth := registry.AuthConfig{Username: "me", Password: tt.password}
			if at.RegistryAuth, err = registry.EncodeAuthConfig(auth); err != nil {
				t.Fatal(err)
			}
		}
		c, err := e.Controller(at)
		if err != nil {
			t.Fatal(err)
		}
		err = c.Prepare(t.Context())
		if got := fmt.Sprint(err); (tt.problem == "" && err != nil) || !strings.Contains(got, tt.problem) ||
			strings.Contains(got, registryPassword) ||
			strings.Contains(got, "--with-registry-auth") != (tt.password == "") {
			t.Errorf("password %q: %v", tt.password, err)
		}
		if err := c.Remove(t.Context()); err != nil {
			t.Error(err)
		}
	}
}

// otherNodes stands for other nodes with an image, and counts how often it is copied.
type otherNodes struct {
	id string
	// digests are those in a registry; without any, the image is in no registry.
	digests []string
	name    string        // the name in the service
	copies  chan struct{} // one for each copy
	copy    func() error
}

func (o *otherNodes) Find(context.Context, string) (imagecopy.Image, error) {
	return imagecopy.Image{ID: o.id, Local: len(o.digests) == 0, Digests: o.digests}, nil
}

func (o *otherNodes) Copy(_ context.Context, id, _ string, _ func(string)) (string, error) {
	if id != o.id {
		return "", imagecopy.ErrNowhere
	}
	o.copies <- struct{}{}
	return id, o.copy()
}

// Tasks that wait for the same image share one copy.
func TestOneCopyForAllTasks(t *testing.T) {
	t.Parallel()
	api := engine(t)
	name := "meshswarm-test/copied:" + strings.ToLower(t.Name())
	t.Cleanup(func() { _, _ = api.ImageRemove(context.Background(), name, dockerimage.RemoveOptions{}) })
	have, err := api.ImageInspect(t.Context(), workertest.Image)
	if err != nil {
		t.Fatal(err)
	}
	const tasks = 3
	arrive := make(chan struct{})
	others := &otherNodes{id: have.ID, copies: make(chan struct{}, tasks), copy: func() error {
		<-arrive
		return api.ImageTag(context.Background(), workertest.Image, name)
	}}
	e := newNode(t, api, func(c *executor.Config) { c.Images = others }).life(t)
	done := make(chan error, tasks)
	for range tasks {
		at := workertest.NewTask("run")
		at.Spec.ContainerSpec.Image = name
		c, err := e.Controller(at)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() {
			if err := c.Remove(context.Background()); err != nil {
				t.Error(err)
			}
		})
		go func() { done <- c.Prepare(t.Context()) }()
	}
	<-others.copies
	close(arrive)
	for range tasks {
		if err := <-done; err != nil {
			t.Error(err)
		}
	}
	if n := len(others.copies); n > 0 {
		t.Errorf("%d more copies", n)
	}
}

// If this node cannot pull an image of a registry, it copies the image from another node, once. The task finds it by
// any name that the service uses.
func TestCopyWhatCannotBePulled(t *testing.T) {
	t.Parallel()
	api := engine(t)
	have, err := api.ImageInspect(t.Context(), workertest.Image)
	if err != nil {
		t.Fatal(err)
	}
	const repository = "127.0.0.1:1/meshswarm-test/pinned" // no registry listens there
	digest := digestOf([]byte(t.Name()))
	others := &otherNodes{id: have.ID, digests: []string{repository + "@" + digest}, copies: make(chan struct{}, 4)}
	others.copy = func() error { return imagecopy.Tag(context.Background(), api, have.ID, others.name) }
	e := newNode(t, api, func(c *executor.Config) { c.Images = others }).life(t)
	t.Cleanup(func() {
		for _, name := range []string{repository + ":1", "meshswarm/copy:" + strings.TrimPrefix(digest, "sha256:")} {
			_, _ = api.ImageRemove(context.Background(), name, dockerimage.RemoveOptions{})
		}
	})
	for i, name := range []string{repository + ":1@" + digest, repository + "@" + digest, repository + ":1"} {
		others.name = name
		at := workertest.NewTask("run")
		at.Spec.ContainerSpec.Image = name
		c, err := e.Controller(at)
		if err != nil {
			t.Fatal(err)
		}
		if err := errors.Join(c.Prepare(t.Context()), c.Remove(t.Context())); err != nil {
			t.Errorf("%s: %v", name, err)
		}
		if n := len(others.copies); n != 1 {
			t.Errorf("%d copies after %d tasks", n, i+1)
		}
	}
}

// silentRegistry is the transport to an engine whose registry never answers.
type silentRegistry struct{ engine http.RoundTripper }

func (s silentRegistry) RoundTrip(r *http.Request) (*http.Response, error) {
	if strings.HasSuffix(r.URL.Path, "/images/create") {
		<-r.Context().Done()
		return nil, r.Context().Err()
	}
	return s.engine.RoundTrip(r)
}

// If packets to a registry are dropped, an image that another node has is copied without a long wait.
func TestCopyWhileRegistryIsSilent(t *testing.T) {
	t.Parallel()
	api := engine(t)
	have, err := api.ImageInspect(t.Context(), workertest.Image)
	if err != nil {
		t.Fatal(err)
	}
	deaf, err := client.NewClientWithOpts(
		client.WithHost(api.DaemonHost()),
		client.WithHTTPClient(&http.Client{Transport: silentRegistry{api.HTTPClient().Transport}}),
		client.WithAPIVersionNegotiation(),
	)
	if err != nil {
		t.Fatal(err)
	}
	const name = "127.0.0.1:1/meshswarm-test/silent:1"
	t.Cleanup(func() { _, _ = api.ImageRemove(context.Background(), name, dockerimage.RemoveOptions{}) })
	others := &otherNodes{
		id:      have.ID,
		digests: []string{"127.0.0.1:1/meshswarm-test/silent@" + digestOf([]byte(t.Name()))},
		copies:  make(chan struct{}, 1),
	}
	others.copy = func() error { return imagecopy.Tag(context.Background(), api, have.ID, name) }
	e := newNode(t, deaf, func(c *executor.Config) { c.Images = others }).life(t)
	at := workertest.NewTask("run")
	at.Spec.ContainerSpec.Image = name
	c, err := e.Controller(at)
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	if err := errors.Join(c.Prepare(ctx), c.Remove(t.Context())); err != nil || len(others.copies) != 1 {
		t.Errorf("%d copies: %v", len(others.copies), err)
	}
}
