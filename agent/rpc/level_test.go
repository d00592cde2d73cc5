package rpc

import (
	"crypto/tls"
	"errors"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/secrets"
	"github.com/meshswarm/meshswarm/state"
)

// Callers send the level that they support. One that is too old gets nothing but the CA's certificate.
func TestLevel(t *testing.T) {
	swarm := 1
	h := newHarness(t, Limits{}, func(s *Server) {
		s.cfg.Level = func() int { return swarm }
		s.handle(post("/any", AccessAnyone), whoami)
		s.handle(post("/member", AccessMember), whoami)
	})
	c := h.client(h.identity("w1", secrets.RoleWorker))
	first := func(method, path string) int { // as 0.1 calls
		t.Helper()
		r, err := http.NewRequestWithContext(t.Context(), method, "https://"+h.addr+path, strings.NewReader("null"))
		if err != nil {
			t.Fatal(err)
		}
		resp, err := c.current().RoundTrip(r)
		if err != nil {
			t.Fatal(err)
		}
		defer resp.Body.Close()
		return resp.StatusCode
	}
	for _, tt := range []struct {
		swarm       int
		first, here bool
	}{{1, true, true}, {2, false, true}, {state.Level, false, true}, {state.Level + 1, false, false}} {
		swarm = tt.swarm
		for _, path := range []string{"/any", "/member"} {
			if status := first(http.MethodPost, path); (status == http.StatusOK) != tt.first {
				t.Errorf("level %d: 0.1 gets %d at %s", swarm, status, path)
			}
			err := c.Call(t.Context(), h.addr, path, nil, nil)
			if (err == nil) != tt.here || (err != nil && !errors.Is(err, ErrOutdated)) {
				t.Errorf("level %d: %s: %v", swarm, path, err)
			}
		}
		if status := first(http.MethodGet, PathCA); status != http.StatusOK {
			t.Errorf("level %d: the CA's certificate: %d", swarm, status)
		}
	}
}

// Managers from before 0.6 have another protocol for raft, so they and newer ones never vote together.
func TestOldManagerIsNamed(t *testing.T) {
	const oldProtocol = "meshswarm-raft"
	h := newHarness(t, Limits{}, nil)
	other := h.identity("m2", secrets.RoleManager)
	if c, err := tls.Dial("tcp", h.addr, other.ClientTLS(oldProtocol)); err == nil {
		t.Error("an old manager has opened a raft stream")
		_ = c.Close()
	}

	old, err := tls.Listen("tcp", "127.0.0.1:0", other.ServerTLS(oldProtocol, ProtoHTTP))
	if err != nil {
		t.Fatal(err)
	}
	var serving sync.WaitGroup
	serving.Go(func() {
		if c, err := old.Accept(); err == nil {
			_ = c.(*tls.Conn).Handshake()
			_ = c.Close()
		}
		_ = old.Close()
	})

	addr := old.Addr().String()
	client := h.client(h.identity("m3", secrets.RoleManager))
	stream := h.server.RaftStream(h.addr, client)
	if _, err := stream.Dial("m2", addr, time.Minute); !errors.Is(err, ErrOldManager) {
		t.Errorf("dial an old manager: %v", err)
	}
	if !client.IsOldManager(addr) {
		t.Error("the client does not remember the old manager")
	}

	serving.Wait()
	if _, err := stream.Dial("m2", addr, time.Minute); err == nil || client.IsOldManager(addr) {
		t.Errorf("after it has stopped: %v, and it is old: %t", err, client.IsOldManager(addr))
	}
}
