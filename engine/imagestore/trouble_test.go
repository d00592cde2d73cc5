package imagestore

import (
	"cmp"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/registry"
	"github.com/docker/docker/pkg/jsonmessage"

	"github.com/meshswarm/meshswarm/internal/testing/bubbletest"
)

// set changes one of the package's durations for a test.
func set(t *testing.T, d *time.Duration, to time.Duration) {
	before := *d
	*d = to
	t.Cleanup(func() { *d = before })
}

func isRequest(r *http.Request, method, part string) bool {
	return r.Method == method && strings.Contains(r.URL.Path, part)
}

// TestOnlyNewManifestsCount: Docker Hub counts each GET of a manifest as a pull, and no HEAD.
func TestOnlyNewManifestsCount(t *testing.T) {
	var pulls atomic.Int64
	var limited, private atomic.Bool
	host := serve(t, func(h http.Handler) http.Handler {
		return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			switch counts := isRequest(r, http.MethodGet, "/manifests/"); {
			case private.Load() && r.URL.Path != "/v2/":
				w.WriteHeader(http.StatusForbidden)
			case counts && limited.Load():
				w.WriteHeader(http.StatusTooManyRequests)
			case counts:
				pulls.Add(1)
				fallthrough
			default:
				h.ServeHTTP(w, r)
			}
		})
	})
	first := indexOf(t, built(t, runtime.GOARCH, one))
	s, ref := open(t), push(t, host, "shop", first)
	s.free = func() (uint64, error) { return reserve, nil }
	for range 3 {
		if _, err := s.Pull(t.Context(), ref, PullOptions{}, nil); err == nil {
			t.Fatal("a pull to a full disk")
		}
	}
	s.free = s.freeSpace
	for _, name := range []string{host + "/shop", host + "/shop", host + "/shop@" + first.digest()} {
		_, err := s.Pull(t.Context(), named(t, name), PullOptions{}, nil)
		found, err2 := s.Distribution(t.Context(), named(t, name), PullOptions{})
		if err = cmp.Or(err, err2); err != nil || len(found.Platforms) != 1 {
			t.Fatalf("%s: %+v, %v", name, found, err)
		}
	}
	if n := pulls.Load(); n != 2 {
		t.Errorf("%d GETs for an index and a manifest", n)
	}

	next := built(t, runtime.GOARCH, one, []file{{name: "new"}})
	push(t, host, "shop", next)
	limited.Store(true)
	found, err := s.Distribution(t.Context(), ref, PullOptions{})
	if found.Descriptor.Digest.String() != next.digest() {
		t.Errorf("the new digest at the limit: %+v, %v", found, err)
	}
	if _, err := s.Pull(t.Context(), ref, PullOptions{}, nil); !errdefs.IsResourceExhausted(err) {
		t.Errorf("a pull of the new image at the limit: %v", err)
	}
	limited.Store(false)
	if got, err := s.Pull(t.Context(), ref, PullOptions{}, nil); err != nil || got.ID != next.id() {
		t.Errorf("the tag has moved: %v, %v", got.ID, err)
	}
	private.Store(true)
	if _, err := s.Pull(t.Context(), named(t, host+"/shop@"+first.digest()), PullOptions{}, nil); err == nil {
		t.Error("a known manifest needs no permission")
	}
}

// TestShortTrouble: a pull outlasts eight failures in a row, wherever they are.
func TestShortTrouble(t *testing.T) {
	set(t, &patience, time.Minute)
	for _, part := range []string{"/manifests/", "/blobs/"} {
		for _, status := range []int{http.StatusTooManyRequests, http.StatusBadGateway, 0} {
			var asked atomic.Int64
			ref := push(t, serve(t, answering(func(w http.ResponseWriter, r *http.Request) bool {
				w.Header().Set("Connection", "close") // Go repeats a request that fails on a used connection
				if !strings.Contains(r.URL.Path, part) || asked.Add(1) > 8 {
					return false
				}
				if status == 0 {
					panic(http.ErrAbortHandler)
				}
				w.WriteHeader(status)
				return true
			})), "shop:1", built(t, runtime.GOARCH, one))
			if _, err := open(t).Pull(t.Context(), ref, PullOptions{}, nil); err != nil {
				t.Errorf("%d for %s: %v", status, part, err)
			}
		}
	}
}

// TestFinishedLayersStay: the next attempt gets only the layer that has failed.
func TestFinishedLayersStay(t *testing.T) {
	image := built(t, runtime.GOARCH, one, []file{{name: "x"}})
	for _, then := range []string{"pull", "pull to shared layers", "prune", "full disk", "wait"} {
		t.Run(then, func(t *testing.T) {
			s := open(t)
			if then == "pull to shared layers" {
				s = openShared(t)
			} else if then == "wait" {
				set(t, &keepUnfinished, time.Millisecond)
			}
			var downloads atomic.Int64
			var works atomic.Bool
			finished := make(chan struct{})
			ref := push(t, serve(t, answering(func(w http.ResponseWriter, r *http.Request) bool {
				if strings.Contains(r.URL.Path, image.layer(0)) {
					downloads.Add(1)
				} else if strings.Contains(r.URL.Path, image.layer(1)) && !works.Load() {
					<-finished
					w.WriteHeader(http.StatusServiceUnavailable)
					return true
				}
				return false
			})), "shop:1", image)
			if _, err := s.Pull(t.Context(), ref, PullOptions{}, func(m jsonmessage.JSONMessage) {
				if m.Status == "Download complete" {
					close(finished)
				}
			}); err == nil {
				t.Fatal("no error")
			}
			works.Store(true)
			switch then {
			case "prune":
				_, _, _ = s.Prune(nil, true)
			case "full disk":
				_ = s.room(1 << 60)
			case "wait":
				end := time.Now().Add(time.Minute)
				for len(s.contents(blobsDir, tempDir)) > 0 && time.Now().Before(end) {
					time.Sleep(time.Millisecond)
				}
			default:
				if _, err := s.Pull(t.Context(), ref, PullOptions{}, nil); err != nil || downloads.Load() != 1 {
					t.Errorf("%d downloads of the first layer: %v", downloads.Load(), err)
				}
				if len(s.held) > 0 {
					t.Errorf("still held: %v", s.held)
				}
			}
			if s.sharing == nil {
				checkFiles(t, s)
			}
		})
	}
}

// TestSlowUpload: a registry stores a layer long after its last byte, and a proxy in front of it may not wait for that.
func TestSlowUpload(t *testing.T) {
	bubbletest.Test(t, func(t *testing.T) {
		image := built(t, runtime.GOARCH, one)
		for _, proxy := range []bool{false, true} {
			var uploads atomic.Int64
			host := serveInMemory(t, func(h http.Handler) http.Handler {
				return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
					if r.Method != http.MethodPut || !r.URL.Query().Has("digest") || uploads.Add(1) > 1 {
						h.ServeHTTP(w, r)
						return
					}
					h.ServeHTTP(httptest.NewRecorder(), r)
					if proxy {
						w.WriteHeader(http.StatusGatewayTimeout)
						return
					}
					select {
					case <-time.After(patience + 3*silence):
						w.WriteHeader(http.StatusCreated)
					case <-r.Context().Done():
						t.Error("the push did not wait")
					}
				})
			})
			s := open(t)
			_, err := pushed(t, s, loaded(t, s, image), host+"/shop:1", PullOptions{})
			if err != nil || uploads.Load() != 2 {
				t.Errorf("proxy %v: %d uploads for a layer and the configuration: %v", proxy, uploads.Load(), err)
			}
		}
	})
}

// TestWhyNotDescribed: callers can tell a busy registry and an expired login from an image that is not there for them.
func TestWhyNotDescribed(t *testing.T) {
	host := serve(t, func(http.Handler) http.Handler {
		return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			status, words := http.StatusOK, ""
			switch _, password, _ := r.BasicAuth(); {
			case password == "":
				w.Header().Set("WWW-Authenticate", `Basic realm="here"`)
				status = http.StatusUnauthorized
			case password == "expired":
				status, words = http.StatusForbidden, "Your token has expired."
			case r.URL.Path != "/v2/":
				_, _ = fmt.Sscanf(r.URL.Path, "/v2/%d", &status)
				words = "its own words"
			}
			w.WriteHeader(status)
			_, _ = io.WriteString(w, words)
		})
	})
	for _, c := range []struct {
		repository, password, want string
		is                         func(error) bool
	}{
		{"429", "valid", "its own words", errdefs.IsResourceExhausted},
		{"502", "valid", "its own words", errdefs.IsUnavailable},
		{"403", "valid", "its own words", errdefs.IsPermissionDenied},
		{"403", "", "pull access denied", errdefs.IsPermissionDenied},
		{"200", "expired", "Your token has expired.", errdefs.IsUnauthorized},
	} {
		var o PullOptions
		if c.password != "" {
			o.Auth = registry.AuthConfig{Username: "ci", Password: c.password}
		}
		_, err := open(t).Distribution(t.Context(), named(t, host+"/"+c.repository), o)
		if !c.is(err) || !strings.Contains(errText(err), c.want) {
			t.Errorf("%s with the password %q: %v", c.repository, c.password, err)
		}
	}
}

// TestBrokenRegistry: one that takes a request and gives no whole answer is busy, unlike one that cannot be reached.
func TestBrokenRegistry(t *testing.T) {
	for name, tt := range map[string]struct {
		handle http.HandlerFunc
		want   string
	}{
		"drops": {func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) }, "breaks it off"},
		"hangs": {func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() }, "does not answer"},
		"error page": {func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Retry-After", "3600")
			http.Error(w, "\n<html>", http.StatusServiceUnavailable)
		}, "503 Service Unavailable"},
	} {
		t.Run(name, func(t *testing.T) {
			server := httptest.NewServer(tt.handle)
			defer server.Close()
			s, ref := open(t), named(t, server.Listener.Addr().String()+"/shop:1")
			if name == "hangs" {
				set(t, &describeTime, 3*time.Second)
			}
			_, err := s.Distribution(t.Context(), ref, PullOptions{})
			if text := errText(err); !errdefs.IsUnavailable(err) || !strings.Contains(text, tt.want) ||
				strings.Contains(text, "<") || (name != "hangs" && strings.Contains(text, "https:")) {
				t.Errorf("while it listens: %v", err)
			}
			server.Close()
			if _, err := s.Distribution(t.Context(), ref, PullOptions{}); err == nil || errdefs.IsUnavailable(err) {
				t.Errorf("without a listener: %v", err)
			}
		})
	}
}

// mutedListener has connections that stop sending without closing, as after a lost entry of a NAT.
type mutedListener struct {
	net.Listener
	// Connections up to the number muted are silent.
	accepted, muted *atomic.Int32
}

type mutedConn struct {
	net.Conn
	number int32
	muted  *atomic.Int32
}

func (l mutedListener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	return mutedConn{c, l.accepted.Add(1), l.muted}, err
}

func (c mutedConn) Write(b []byte) (int, error) {
	if c.number <= c.muted.Load() {
		return len(b), nil
	}
	return c.Conn.Write(b)
}

func TestSilentHTTP2(t *testing.T) {
	set(t, &silence, 2*time.Second)
	var accepted, muted atomic.Int32
	plain := serve(t, func(h http.Handler) http.Handler { return h })
	push(t, plain, "shop:1", built(t, runtime.GOARCH, nil))

	proxy := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: plain})
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.ProtoMajor == 2 && isRequest(r, http.MethodGet, "/blobs/") {
			muted.CompareAndSwap(0, accepted.Load())
		}
		proxy.ServeHTTP(w, r)
	}))
	server.Listener, server.EnableHTTP2 = mutedListener{server.Listener, &accepted, &muted}, true
	server.StartTLS()
	defer server.Close()

	_, err := open(t).Pull(t.Context(), named(t, server.Listener.Addr().String()+"/shop:1"), PullOptions{}, nil)
	if err != nil || muted.Load() == 0 {
		t.Errorf("%d connections were muted: %v", muted.Load(), err)
	}
}
