package imagestore

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/registry"
	"golang.org/x/sys/unix"
)

// answering lets f answer GET requests. If it returns false, the registry does.
func answering(f func(http.ResponseWriter, *http.Request) bool) func(http.Handler) http.Handler {
	return func(h http.Handler) http.Handler {
		return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if (r.URL.Path != "/token" && r.Method != http.MethodGet) || !f(w, r) {
				h.ServeHTTP(w, r)
			}
		})
	}
}

// withTokens is a registry whose token server is f.
func withTokens(t *testing.T, f http.HandlerFunc) string {
	return serve(t, answering(func(w http.ResponseWriter, r *http.Request) bool {
		switch {
		case r.URL.Path == "/token":
			f(w, r)
		case r.Header.Get("Authorization") != "Bearer good":
			w.Header().Set("WWW-Authenticate", `Bearer realm="http://`+r.Host+`/token"`)
			w.WriteHeader(http.StatusUnauthorized)
		default:
			return false
		}
		return true
	}))
}

// TestMirrors: each part of an image comes from the first source that has it, and a mirror may have a path.
func TestMirrors(t *testing.T) {
	image := built(t, runtime.GOARCH, one, []file{{name: "x"}})
	index := indexOf(t, image)
	page := serve(t, answering(func(w http.ResponseWriter, _ *http.Request) bool {
		fmt.Fprint(w, "<html>")
		return true
	}))
	lacking := serve(t, answering(func(w http.ResponseWriter, r *http.Request) bool {
		lacks := strings.Contains(r.URL.Path, image.layer(1)) || strings.Contains(r.URL.Path, image.digest())
		if lacks {
			http.NotFound(w, r)
		}
		return lacks
	}))
	whole := serve(t, func(h http.Handler) http.Handler { return http.StripPrefix("/hub", h) })
	push(t, lacking, "library/shop:1", index)
	push(t, whole+"/hub", "library/shop:1", index)
	var hub atomic.Value
	server := httptest.NewUnstartedServer(http.NotFoundHandler())
	server.Config.ErrorLog = log.New(io.Discard, "", 0)
	server.StartTLS()
	defer server.Close()
	tr := http.DefaultTransport.(*http.Transport)
	dial, proxy := tr.DialContext, tr.Proxy
	defer func() { tr.DialContext, tr.Proxy = dial, proxy }()
	tr.Proxy = nil
	tr.DialContext = func(ctx context.Context, network, addr string) (net.Conn, error) {
		if !strings.HasPrefix(addr, "127.0.0.1:") {
			hub.Store(addr)
			addr = server.Listener.Addr().String()
		}
		return dial(ctx, network, addr)
	}

	s, o := open(t), PullOptions{Mirrors: []string{"http://" + page, "http://" + lacking}}
	_, err := s.Pull(t.Context(), named(t, "shop:1"), o, nil)
	if err == nil || hub.Load() != "registry-1.docker.io:443" {
		t.Errorf("after the mirrors comes %v: %v", hub.Load(), err)
	}
	o.Mirrors = append(o.Mirrors[1:], "http://"+whole+"/hub/")
	if _, err := s.Pull(t.Context(), named(t, "shop:1"), o, nil); err != nil {
		t.Error(err)
	}
	checkFiles(t, s)
}

func TestClosedCertificates(t *testing.T) {
	host, closed := serve(t, nil), filepath.Join(t.TempDir(), "docker")
	if err := os.Mkdir(closed, 0); err != nil {
		t.Fatal(err)
	}
	done := make(chan error)
	go func() {
		runtime.LockOSThread()   // the thread ends with this goroutine
		_ = unix.Setfsuid(23456) // root would read it anyway
		done <- Login(t.Context(), host, PullOptions{Certs: []string{closed + "/certs.d"}})
	}()
	if err := <-done; err != nil {
		t.Error(err)
	}
}

func TestBusyTokenServer(t *testing.T) {
	var asked atomic.Int64
	ref := push(t, withTokens(t, func(w http.ResponseWriter, r *http.Request) {
		if asked.Add(1)%2 == 1 || (r.Method == http.MethodPost && r.PostFormValue("refresh_token") != "mine") {
			w.WriteHeader(http.StatusServiceUnavailable)
			return
		}
		fmt.Fprint(w, `{"token": "good"}`)
	}), "shop:1", built(t, runtime.GOARCH, one))
	for _, login := range []registry.AuthConfig{{}, {IdentityToken: "mine"}} {
		if _, err := open(t).Pull(t.Context(), ref, PullOptions{Auth: login}, nil); err != nil {
			t.Error(err)
		}
	}
}

func TestRetryAfter(t *testing.T) {
	set(t, &patience, time.Minute)
	for wait, requests := range map[string]int64{"1": 2, "3600": 1} {
		var asked atomic.Int64
		ref := push(t, serve(t, answering(func(w http.ResponseWriter, r *http.Request) bool {
			if !strings.Contains(r.URL.Path, "/manifests/") || asked.Add(1) > 1 {
				return false
			}
			w.Header().Set("Retry-After", wait)
			w.WriteHeader(http.StatusTooManyRequests)
			return true
		})), "shop:1", built(t, runtime.GOARCH, one))
		begun := time.Now()
		_, err := open(t).Pull(t.Context(), ref, PullOptions{}, nil)
		if asked.Load() != requests || (requests == 1 && !errdefs.IsResourceExhausted(err)) ||
			(requests == 2 && (err != nil || time.Since(begun) < time.Second)) {
			t.Errorf("wait %s: %d requests in %v: %v", wait, asked.Load(), time.Since(begun), err)
		}
	}
}

func TestRegistrysReasons(t *testing.T) {
	for _, c := range []struct {
		status     int
		body, want string
	}{
		{403, `{"errors": [{"code": "DENIED", "message": "Log in again."}]}`, "'docker login': Log in again."},
		{403, "not from your country", "not from your country"},
		{404, `{"errors": [{"code": "NAME_UNKNOWN", "message": "it has moved"}]}`, "/shop not found: it has moved"},
		{404, `{"errors": [{"code": "MANIFEST_UNKNOWN", "message": "expired"}]}`, "manifest unknown: expired"},
		{429, `{"errors": [{"code": "TOOMANYREQUESTS", "message": "100 a day"}]}`, "its limit: 100 a day"},
		{200, `{"schemaVersion": 2, "manifests": []}`, "manifest"},
	} {
		ref := named(t, serve(t, answering(func(w http.ResponseWriter, r *http.Request) bool {
			if r.URL.Path != "/v2/" {
				w.WriteHeader(c.status)
				fmt.Fprint(w, c.body)
			}
			return true
		}))+"/shop:1")
		_, pull := open(t).Pull(t.Context(), ref, PullOptions{}, nil)
		_, inspect := open(t).Distribution(t.Context(), ref, PullOptions{})
		if !strings.Contains(errText(pull), c.want) || !strings.Contains(errText(inspect), c.want) {
			t.Errorf("%s:\n%v\n%v", c.body, pull, inspect)
		}
	}
}

// TestLongAnswers: of an error or a token only the beginning is read.
func TestLongAnswers(t *testing.T) {
	const whole = 64 << 20
	var sent atomic.Int64
	long := func(status int) http.HandlerFunc {
		return func(w http.ResponseWriter, _ *http.Request) {
			w.WriteHeader(status)
			for range whole >> 16 {
				n, _ := w.Write(bytes.Repeat([]byte("x"), 1<<16))
				sent.Add(int64(n))
			}
		}
	}
	failing := func(path string) string {
		return serve(t, answering(func(w http.ResponseWriter, r *http.Request) bool {
			if strings.Contains(r.URL.Path, path) {
				long(http.StatusBadRequest)(w, r)
			}
			return strings.Contains(r.URL.Path, path)
		}))
	}
	for name, host := range map[string]string{
		"ping": failing("/v2/"), "manifest": failing("/manifests/"), "blob": failing("/blobs/"),
		"token": withTokens(t, long(http.StatusOK)), "token's error": withTokens(t, long(http.StatusBadRequest)),
	} {
		sent.Store(0)
		_, err := open(t).Pull(t.Context(), push(t, host, "shop:1", built(t, runtime.GOARCH, one)), PullOptions{}, nil)
		if err == nil || len(err.Error()) > 2*maxError || sent.Load() > whole/2 {
			t.Errorf("%s: %d bytes were sent, and the error has %d", name, sent.Load(), len(errText(err)))
		}
	}
}
