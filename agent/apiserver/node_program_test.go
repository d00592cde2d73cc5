package apiserver

import (
	"context"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/node/handover"
)

type fakeUpgrader struct {
	mu       sync.Mutex
	received int64
	request  api.Upgrade
}

func (u *fakeUpgrader) Program(context.Context, bool) (api.Program, error) {
	return api.Program{}, nil
}

func (u *fakeUpgrader) RemovePrograms() error { return nil }

func (u *fakeUpgrader) ReceiveProgram(_ string, r io.Reader) (err error) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.received, err = io.Copy(io.Discard, r)
	return err
}

func (u *fakeUpgrader) Upgrade(_ context.Context, r api.Upgrade) error {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.request = r
	return nil
}

// runServer serves a socket until stop, and returns a function that sends requests there.
func runServer(t *testing.T, cfg Config) (s *Server, send func(method, path, body string) int, stop func()) {
	t.Helper()
	cfg.Node, cfg.Engine = &fakeNode{}, deadEngine(t)
	s, err := New(cfg)
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() { done <- s.Run(ctx) }()
	stop = sync.OnceFunc(func() {
		cancel()
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
	t.Cleanup(stop)
	<-s.Listening()
	c := http.Client{Timeout: time.Minute, Transport: &http.Transport{
		DisableKeepAlives: true,
		DialContext: func(context.Context, string, string) (net.Conn, error) {
			return net.Dial("unix", cfg.Socket)
		},
	}}
	return s, func(method, path, body string) int {
		r, _ := http.NewRequest(method, "http://node/meshswarm/nodes/self"+path, strings.NewReader(body))
		resp, err := c.Do(r)
		if err != nil {
			t.Errorf("%s %s: %v", method, path, err)
			return 0
		}
		defer resp.Body.Close()
		return resp.StatusCode
	}, stop
}

func TestUpgradeRequests(t *testing.T) {
	u := &fakeUpgrader{}
	_, send, stop := runServer(t, Config{Socket: filepath.Join(shortDir(t), "s"), Upgrader: u})
	if code := send("PUT", "/program?sha256=x", strings.Repeat("x", maxBody+1)); code != http.StatusOK {
		t.Errorf("a program: %d", code)
	}
	for query, want := range map[string]int{
		"sha256=x&drain-timeout=0s": http.StatusAccepted,
		"timeout=1s":                http.StatusBadRequest,
		"timeout=5m":                http.StatusBadRequest,
		"timeout=soon":              http.StatusBadRequest,
		"drain-timeout=-1s":         http.StatusBadRequest,
	} {
		if code := send("POST", "/upgrade?"+query, ""); code != want {
			t.Errorf("%s: %d, not %d", query, code, want)
		}
	}
	stop()
	if u.received != maxBody+1 || u.request != (api.Upgrade{SHA256: "x",
		Timeout: api.DefaultUpgradeTimeout}) {
		t.Errorf("%d bytes, %+v", u.received, u.request)
	}
}

// A client that connects between two servers is answered by the second, which removes the file in the end.
func TestSocketOutlivesServer(t *testing.T) {
	cfg := Config{Socket: filepath.Join(shortDir(t), "s"), Sockets: new(handover.Sockets)}
	old, send, stop := runServer(t, cfg)
	if err := cfg.Sockets.Keep(); err != nil {
		t.Fatal(err)
	}
	if code := send("GET", "/program", ""); code != http.StatusNotImplemented {
		t.Errorf("without an Upgrader: %d", code)
	}
	old.Drain(t.Context())
	stop()
	waiting, err := net.Dial("unix", cfg.Socket)
	if err != nil {
		t.Fatal(err)
	}
	defer waiting.Close()
	_, _ = io.WriteString(waiting, "GET /meshswarm/nodes/self/program HTTP/1.0\r\n\r\n")
	cfg.Upgrader = &fakeUpgrader{}
	_, _, stop = runServer(t, cfg)
	if answer, err := io.ReadAll(waiting); !strings.Contains(string(answer), "200 OK") {
		t.Errorf("%q, %v", answer, err)
	}
	cfg.Sockets.Release()
	stop()
	if _, err := os.Stat(cfg.Socket); err == nil {
		t.Error("the socket's file is left")
	}
}
