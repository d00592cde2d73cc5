package imagecopy

import (
	"bytes"
	"compress/gzip"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	dockerimage "github.com/docker/docker/api/types/image"
	"github.com/docker/docker/api/types/registry"
	"github.com/docker/docker/client"
)

// pushingEngine pushes like Docker's classic store. All its images are large and new.
type pushingEngine struct {
	*fakeEngine
	// unreachable: it has another loopback interface. corrupts: it uploads wrong layers.
	unreachable, corrupts bool

	pushMu sync.Mutex
	// uploaded has the layers in the order of their uploads. Like Docker, it asks the registry only about those.
	uploaded []string
}

func (e *pushingEngine) ImageInspect(
	ctx context.Context, name string, _ ...client.ImageInspectOption,
) (dockerimage.InspectResponse, error) {
	i, err := e.fakeEngine.ImageInspect(ctx, name)
	i.Size = 60 * saveRate // so that the node waits long for a push
	i.Metadata.LastTagTime = time.Now()
	return i, err
}

// callRegistry makes a request to the registry in an image's name, and returns the response without its body. The
// response is empty if the request fails.
func callRegistry(name, auth, method, path, body string) http.Response {
	host, _, _ := strings.Cut(name, "/")
	login, _ := registry.DecodeAuthConfig(auth)
	req, _ := http.NewRequest(method, "http://"+host+pathRepository+path, strings.NewReader(body))
	req.Header.Set("Authorization", "Bearer "+login.RegistryToken)
	req.Close = true
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return http.Response{}
	}
	resp.Body.Close()
	return *resp
}

func (e *pushingEngine) DistributionInspect(
	_ context.Context, name, auth string,
) (registry.DistributionInspect, error) {
	if !e.unreachable {
		callRegistry(name, auth, http.MethodGet, "/manifests/temporary", "")
	}
	return registry.DistributionInspect{}, errors.New("not found")
}

func (e *pushingEngine) ImagePush(_ context.Context, name string, o dockerimage.PushOptions) (io.ReadCloser, error) {
	e.pushMu.Lock()
	defer e.pushMu.Unlock()
	id := e.has(name)
	_, layers := fakeStore{engine: e.fakeEngine}.layers(id)
	m := document{Config: descriptor{Digest: id}}
	for _, layer := range layers {
		var blob bytes.Buffer
		w := gzip.NewWriter(&blob)
		_, _ = io.WriteString(w, layer)
		if e.corrupts {
			_, _ = io.WriteString(w, "more")
		}
		_ = w.Close()
		digest := digestOf(blob.Bytes())
		m.Layers = append(m.Layers, descriptor{Digest: digest})
		isKnown := slices.Contains(e.uploaded, layer)
		if isKnown {
			stat := callRegistry(name, o.RegistryAuth, http.MethodHead, "/blobs/"+digest, "")
			if stat.StatusCode == http.StatusOK {
				continue
			}
		}
		callRegistry(name, o.RegistryAuth, http.MethodPatch, "/blobs/uploads/", blob.String())
		e.uploaded = append(e.uploaded, layer)
	}
	config := configOf(layers)
	upload := callRegistry(name, o.RegistryAuth, http.MethodPatch, "/blobs/uploads/", config)
	if upload.Header.Get("Range") != fmt.Sprintf("0-%d", len(config)-1) {
		return io.NopCloser(strings.NewReader(`{"error":"short copy"}`)), nil
	}
	callRegistry(name, o.RegistryAuth, http.MethodPut, "/manifests/temporary", encoded(m))
	return io.NopCloser(strings.NewReader(`{"error":"denied"}`)), nil
}

func (e *pushingEngine) uploads() []string {
	e.pushMu.Lock()
	defer e.pushMu.Unlock()
	return slices.Clone(e.uploaded)
}

// A node with Docker saves the first version of an image. Of the next one it reads only what the receiver lacks, or
// saves that too if the push does not work.
func TestPushInsteadOfSave(t *testing.T) {
	t.Parallel()
	first, edited := []string{"base", "old", "assets"}, []string{"base", "new", "assets"}
	for name, tt := range map[string]struct {
		unreachable, corrupts, readsAll bool
		saves                           int
		uploads                         []string
	}{
		"it works":                      {saves: 1, uploads: slices.Concat(first, edited[1:])},
		"another network namespace":     {unreachable: true, saves: 2},
		"wrong layers":                  {corrupts: true, saves: 2},
		"the receiver needs all layers": {readsAll: true, saves: 2},
	} {
		t.Run(name, func(t *testing.T) {
			w, n := newWorld(t, 1, 1)
			docker := &pushingEngine{unreachable: tt.unreachable, corrupts: tt.corrupts}
			w.wrapEngine = func(e *fakeEngine) Engine {
				docker.fakeEngine = e
				return docker
			}
			w.start(0).staging.free = func(string) (int64, error) { return maxSize, nil }
			n[1].engine.readsAll = tt.readsAll
			for _, layers := range [][]string{first, edited} {
				id, data := layered(layers...)
				docker.add(id, data, "web:1")
				n[1].checkCopy(t, id, layers...)
			}
			if docker.saves != tt.saves {
				t.Errorf("%d saves, not %d", docker.saves, tt.saves)
			}
			if got := docker.uploads(); (tt.uploads != nil || tt.unreachable) && !slices.Equal(got, tt.uploads) {
				t.Errorf("uploads of %q, not %q", got, tt.uploads)
			}
		})
	}
}

func TestLoopbackRegistryNeedsToken(t *testing.T) {
	g := &loopbackRegistry{token: "secret"}
	for _, header := range []string{"", "Bearer ", "Bearer wrong", "secret"} {
		r, w := httptest.NewRequest(http.MethodPost, pathUploads, nil), httptest.NewRecorder()
		r.Header.Set("Authorization", header)
		g.routes().ServeHTTP(w, r)
		if w.Code != http.StatusUnauthorized || g.reached.Load() {
			t.Errorf("%q: status %d", header, w.Code)
		}
	}
}
