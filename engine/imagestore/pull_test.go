package imagestore

import (
	"context"
	"errors"
	"net/http"
	"net/http/httptest"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/containerd/errdefs"
	"github.com/distribution/reference"
	"github.com/google/go-cmp/cmp"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"github.com/meshswarm/meshswarm/internal/testing/bubbletest"
)

func TestPull(t *testing.T) {
	host := serve(t, nil)
	image := built(t, runtime.GOARCH, one, []file{{name: "etc/", mode: 0o755}, {name: "etc/conf", data: "1"}})
	ref := push(t, host, "shop", image)
	s := open(t)
	var m messages
	got, err := s.Pull(t.Context(), ref, PullOptions{}, m.add)
	if err != nil {
		t.Fatal(err)
	}
	if got.ID != image.id() || !slices.Equal(got.RepoTags, []string{host + "/shop:latest"}) ||
		!slices.Equal(got.RepoDigests, []string{host + "/shop@" + image.digest()}) ||
		got.Config.Config.Cmd[0] != "/bin/run" {
		t.Errorf("%+v", got)
	}
	a, b := image.layer(0), image.layer(1)
	slices.Sort(m.list[1:5])
	want := []string{
		"latest Pulling from " + host + "/shop", a + " Download complete", a + " Pulling fs layer",
		b + " Download complete", b + " Pulling fs layer",
	}
	slices.Sort(want[1:])
	want = append(want, a+" Pull complete", b+" Pull complete", "Digest: "+image.digest(),
		"Status: Downloaded newer image for "+host+"/shop:latest")
	slices.Sort(m.list)
	if !slices.Equal(m.list, slices.Sorted(slices.Values(want))) {
		t.Error(cmp.Diff(want, m.list))
	}
	root, err := s.RootFS(got.ID)
	if err != nil {
		t.Fatal(err)
	}
	if list := listed(t, root); list["/bin/run"] != "100755 0:0 1 program" || list["/etc/conf"] != "100644 0:0 1 1" {
		t.Errorf("%v", list)
	}

	m = messages{}
	if _, err := s.Pull(t.Context(), ref, PullOptions{}, m.add); err != nil {
		t.Fatal(err)
	}
	if last := m.list[len(m.list)-1]; last != "Status: Image is up to date for "+host+"/shop:latest" {
		t.Error(last)
	}

	// The next image shares a layer, and takes the name over.
	m = messages{}
	push(t, host, "shop", built(t, runtime.GOARCH, one, []file{{name: "new"}}))
	next, err := s.Pull(t.Context(), ref, PullOptions{}, m.add)
	if err != nil || !slices.Contains(m.list, a+" Already exists") {
		t.Errorf("%v, %q", err, m.list)
	}
	if old, err := s.Get(got.ID.String()); err != nil || len(old.RepoTags) != 0 || len(old.RepoDigests) != 1 {
		t.Errorf("the old image: %+v, %v", old, err)
	}
	if now, err := s.Get(ref.String()); err != nil || now.ID != next.ID {
		t.Errorf("%v, %v", now.ID, err)
	}
	checkFiles(t, s)

	byDigest := named(t, host+"/shop@"+image.digest())
	if again, err := s.Pull(t.Context(), byDigest, PullOptions{}, nil); err != nil || again.ID != got.ID {
		t.Errorf("%v, %v", again.ID, err)
	}
	for missing, want := range map[string]string{"shop:2": "manifest unknown", "none": "/none not found"} {
		_, err := s.Pull(t.Context(), named(t, host+"/"+missing), PullOptions{}, nil)
		if !errdefs.IsNotFound(err) || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v", missing, err)
		}
	}
}

func TestPlatform(t *testing.T) {
	other := map[string]string{"amd64": "arm64"}[runtime.GOARCH]
	if other == "" {
		other = "amd64"
	}
	host, s := serve(t, nil), open(t)
	own, foreign := built(t, runtime.GOARCH, one), built(t, other, one)
	both := indexOf(t, foreign, own)
	got, err := s.Pull(t.Context(), push(t, host, "both:1", both), PullOptions{}, nil)
	if err != nil || got.Config.Architecture != runtime.GOARCH || got.RepoDigests[0] != host+"/both@"+both.digest() {
		t.Errorf("%+v, %v", got, err)
	}
	o := PullOptions{Platform: &ocispec.Platform{OS: "linux", Architecture: other}}
	got, err = s.Pull(t.Context(), named(t, host+"/both:1"), o, nil)
	if err != nil || got.Config.Architecture != other {
		t.Errorf("%+v, %v", got, err)
	}
	s = open(t)
	_, err = s.Pull(t.Context(), push(t, host, "foreign:1", indexOf(t, foreign)), PullOptions{}, nil)
	if err == nil || !strings.Contains(err.Error(), "no matching manifest for linux/"+runtime.GOARCH) {
		t.Error(err)
	}
	_, err = s.Pull(t.Context(), push(t, host, "foreign:2", foreign), PullOptions{}, nil)
	if err == nil || !strings.Contains(err.Error(), "the image is for linux/"+other+", not for linux/"+runtime.GOARCH) {
		t.Error(err)
	}
	if half := map[string]string{"amd64": "386", "arm64": "arm"}[runtime.GOARCH]; half != "" {
		_, err = s.Pull(t.Context(), push(t, host, "half:1", built(t, half, one)), PullOptions{}, nil)
		if err != nil {
			t.Errorf("32 bits: %v", err)
		}
	}
	checkFiles(t, s)
}

// TestWrongContent: a registry that sends something else than it should.
func TestWrongContent(t *testing.T) {
	image := built(t, runtime.GOARCH, one)
	for _, part := range []string{"/blobs/", "/manifests/sha256"} {
		host := serve(t, func(h http.Handler) http.Handler {
			return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				if r.Method != http.MethodGet || !strings.Contains(r.URL.Path, part) {
					h.ServeHTTP(w, r)
					return
				}
				answer := httptest.NewRecorder()
				h.ServeHTTP(answer, r)
				b := answer.Body.Bytes()
				b[len(b)/2] ^= 1
				_, _ = w.Write(b)
			})
		})
		push(t, host, "shop:1", image)
		s := open(t)
		_, err := s.Pull(t.Context(), named(t, host+"/shop@"+image.digest()), PullOptions{}, nil)
		if err == nil || !strings.Contains(err.Error(), "the registry") || !strings.Contains(err.Error(), "another") {
			t.Errorf("%s: %v", part, err)
		}
		checkFiles(t, s)
	}
}

// TestSharedPulls: several pulls of images with the same parts get each part once, even if the first one gives up.
func TestSharedPulls(t *testing.T) {
	var mu sync.Mutex
	requests := map[string]int{}
	reached, proceed := make(chan struct{}, 100), make(chan struct{})
	host := serve(t, func(h http.Handler) http.Handler {
		return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.Method == http.MethodGet && strings.Contains(r.URL.Path, "/blobs/") {
				mu.Lock()
				requests[r.URL.Path[strings.LastIndex(r.URL.Path, "/"):]]++
				mu.Unlock()
				reached <- struct{}{}
				select {
				case <-proceed:
				case <-r.Context().Done():
				}
			}
			h.ServeHTTP(w, r)
		})
	})
	image := built(t, runtime.GOARCH, one, []file{{name: "x"}})
	refs := []reference.Named{push(t, host, "aa:1", image), push(t, host, "bb:1", image), named(t, host+"/aa:1")}
	s := open(t)
	ctx, cancel := context.WithCancel(t.Context())
	first := make(chan error)
	go func() {
		_, err := s.Pull(ctx, refs[0], PullOptions{}, nil)
		first <- err
	}()
	<-reached
	var wg sync.WaitGroup
	for _, ref := range refs {
		wg.Go(func() {
			if _, err := s.Pull(t.Context(), ref, PullOptions{}, nil); err != nil {
				t.Error(err)
			}
		})
	}
	cancel()
	if err := <-first; !errors.Is(err, context.Canceled) {
		t.Errorf("the first pull: %v", err)
	}
	mu.Lock()
	clear(requests)
	mu.Unlock()
	close(proceed)
	wg.Wait()
	for path, n := range requests {
		if n > 1 {
			t.Errorf("%s was requested %d times", path, n)
		}
	}
	if got, err := s.Get(host + "/bb:1"); err != nil || len(got.RepoTags) != 2 {
		t.Errorf("%+v, %v", got, err)
	}
	checkFiles(t, s)
}

func TestFullDisk(t *testing.T) {
	large := []file{text("large", strings.Repeat("0123456789", 1<<20))}
	ref := push(t, serve(t, nil), "shop:1", built(t, runtime.GOARCH, large))
	s := open(t)
	s.free = func() (uint64, error) { return reserve + 100, nil }
	_, full := s.Pull(t.Context(), ref, PullOptions{}, nil)
	if !errors.Is(full, syscall.ENOSPC) || !strings.Contains(errText(full), "only 64MiB left, of which 64MiB stay") {
		t.Error(full)
	}
	checkFiles(t, s)

	// The build cache makes way.
	steps(s).OnShortage(func(bytes int64) int64 {
		s.free = s.freeSpace
		return bytes
	})
	if _, err := s.Pull(t.Context(), ref, PullOptions{}, nil); err != nil {
		t.Error(err)
	}

	// A write that fails in the middle of the root file system, here because of its size.
	s = open(t)
	var before syscall.Rlimit
	if err := syscall.Getrlimit(syscall.RLIMIT_FSIZE, &before); err != nil {
		t.Fatal(err)
	}
	if err := syscall.Setrlimit(syscall.RLIMIT_FSIZE, &syscall.Rlimit{Cur: 5 << 20, Max: before.Max}); err != nil {
		t.Fatal(err)
	}
	_, err := s.Pull(t.Context(), ref, PullOptions{}, nil)
	if err := syscall.Setrlimit(syscall.RLIMIT_FSIZE, &before); err != nil {
		t.Fatal(err)
	}
	if !errors.Is(err, syscall.EFBIG) {
		t.Error(err)
	}
	checkFiles(t, s)
	if _, err := s.Pull(t.Context(), ref, PullOptions{}, nil); err != nil {
		t.Error(err)
	}
	checkFiles(t, s)
}

// TestNoAnswer: a registry that accepts connections and says nothing.
func TestNoAnswer(t *testing.T) {
	before := silence
	silence = 50 * time.Millisecond
	defer func() { silence = before }()
	stop := make(chan struct{})
	defer close(stop)
	host := serve(t, func(http.Handler) http.Handler {
		return http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
			select {
			case <-stop:
			case <-r.Context().Done():
			}
		})
	})
	if _, err := open(t).Pull(t.Context(), named(t, host+"/shop:1"), PullOptions{}, nil); err == nil {
		t.Error("no error")
	} else {
		t.Log(err)
	}
}

// TestSilentRegistry: a registry that stops in the middle without closing the connection.
func TestSilentRegistry(t *testing.T) {
	bubbletest.Test(t, func(t *testing.T) {
		var blobs atomic.Int32
		host := serveInMemory(t, func(h http.Handler) http.Handler {
			return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				if r.Method == http.MethodGet && strings.Contains(r.URL.Path, "/blobs/") && blobs.Add(1) <= 2 {
					w.Header().Set("Content-Length", "100")
					w.WriteHeader(http.StatusOK)
					w.(http.Flusher).Flush()
					<-r.Context().Done()
					return
				}
				h.ServeHTTP(w, r)
			})
		})
		ref := push(t, host, "shop:1", built(t, runtime.GOARCH, one))
		if _, err := open(t).Pull(t.Context(), ref, PullOptions{}, nil); err != nil {
			t.Error(err)
		}
	})
}
