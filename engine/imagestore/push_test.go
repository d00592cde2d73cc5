package imagestore

import (
	"fmt"
	"io"
	"net/http"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/containerd/errdefs"
	"github.com/distribution/reference"
	"github.com/docker/docker/api/types/registry"
	"github.com/opencontainers/go-digest"
)

// pushed pushes an image under a new name, and returns the messages.
func pushed(t *testing.T, s *Store, id, name string, o PullOptions) (string, error) {
	t.Helper()
	if err := s.Tag(id, name); err != nil {
		t.Fatal(err)
	}
	var said messages
	err := s.Push(t.Context(), named(t, name).(reference.NamedTagged), o, said.add)
	return strings.Join(said.list, "\n"), err
}

// TestPush: both forms of the store give an image that can be pulled, and send a layer once.
func TestPush(t *testing.T) {
	for name, open := range map[string]func(*testing.T) *Store{
		"blobs": func(t *testing.T) *Store { return open(t) }, "shared layers": openShared,
	} {
		t.Run(name, func(t *testing.T) {
			var uploads atomic.Int64
			host := serve(t, func(h http.Handler) http.Handler {
				return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
					if r.Method == http.MethodPut && strings.Contains(r.URL.Path, "/blobs/") {
						uploads.Add(1)
					}
					h.ServeHTTP(w, r)
				})
			})
			s := open(t)
			base := push(t, host, "shop:base", built(t, runtime.GOARCH, one))
			if _, err := s.Pull(t.Context(), base, PullOptions{}, nil); err != nil {
				t.Fatal(err)
			}
			id := loaded(t, s, built(t, runtime.GOARCH, one, []file{{name: "new", data: "text"}}))
			for range 2 {
				said, err := pushed(t, s, id, host+"/shop:1", PullOptions{})
				if err != nil || uploads.Load() != 2 || !strings.Contains(said, "Layer already exists") {
					t.Fatalf("%v, with %d uploads for a layer and the configuration:\n%s", err, uploads.Load(), said)
				}
			}
			got, err := open(t).Pull(t.Context(), named(t, host+"/shop:1"), PullOptions{}, nil)
			own, _ := s.Get(id)
			if err != nil || got.ID.String() != id || !slices.Equal(own.RepoDigests, got.RepoDigests) {
				t.Errorf("pulled %+v, %v; pushed %+v", got, err, own)
			}
			if s.sharing == nil {
				checkFiles(t, s)
			}
			missing := named(t, host+"/shop:2").(reference.NamedTagged)
			if err := s.Push(t.Context(), missing, PullOptions{}, nil); !errdefs.IsNotFound(err) {
				t.Errorf("an unknown image: %v", err)
			}
		})
	}
}

// TestPushMounts: a layer that another repository of the registry has is not sent.
func TestPushMounts(t *testing.T) {
	image := built(t, runtime.GOARCH, one)
	layer := digest.FromBytes(image.layers[0]).String()
	host := serve(t, func(h http.Handler) http.Handler { // its own repositories share all blobs
		return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			switch q := r.URL.Query(); {
			case r.URL.Path == "/v2/shop/blobs/"+layer:
				w.WriteHeader(http.StatusNotFound)
			case q.Get("mount") == layer && q.Get("from") == "base":
				w.WriteHeader(http.StatusCreated)
			default:
				h.ServeHTTP(w, r)
			}
		})
	})
	s := open(t)
	if _, err := s.Pull(t.Context(), push(t, host, "base:1", image), PullOptions{}, nil); err != nil {
		t.Fatal(err)
	}
	if said, err := pushed(t, s, image.id().String(), host+"/shop:1", PullOptions{}); err != nil ||
		!strings.Contains(said, "Mounted from base") {
		t.Errorf("%v:\n%s", err, said)
	}
}

// TestPushThroughTrouble: tokens expire and connections break in the middle of uploads.
func TestPushThroughTrouble(t *testing.T) {
	var tries sync.Map
	host := serve(t, func(h http.Handler) http.Handler {
		return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			try := int64(0)
			if r.Method == http.MethodPut {
				count, _ := tries.LoadOrStore(r.URL.Query().Get("digest"), new(atomic.Int64))
				try = count.(*atomic.Int64).Add(1)
			}
			user, password, _ := r.BasicAuth()
			switch {
			case r.URL.Path == "/token" && user == "anna" && password == "secret":
				fmt.Fprintf(w, `{"token":%q}`, r.URL.Query().Get("scope"))
			case try == 1 && r.URL.Query().Has("digest"):
				panic(http.ErrAbortHandler)
			case try == 2, r.Header.Get("Authorization") != "Bearer repository:shop:push,pull":
				_, _ = io.Copy(io.Discard, r.Body)
				w.Header().Set("WWW-Authenticate", `Bearer realm="http://`+r.Host+`/token",service="here"`)
				w.WriteHeader(http.StatusUnauthorized)
			default:
				h.ServeHTTP(w, r)
			}
		})
	})
	s := open(t)
	id := loaded(t, s, built(t, runtime.GOARCH, one))
	if _, err := pushed(t, s, id, host+"/shop:1", PullOptions{}); !errdefs.IsPermissionDenied(err) ||
		!strings.Contains(err.Error(), "`meshswarm login "+host+"`") {
		t.Errorf("without a login: %v", err)
	}
	login := PullOptions{Auth: registry.AuthConfig{Username: "anna", Password: "secret"}}
	if said, err := pushed(t, s, id, host+"/shop:1", login); err != nil || !strings.Contains(said, "Pushed") {
		t.Errorf("%v:\n%s", err, said)
	}
	checkFiles(t, s)
}
