package rpc

import (
	"bytes"
	"context"
	"errors"
	"io"
	"log/slog"
	"net"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/internal/testing/bubbletest"
	"github.com/meshswarm/meshswarm/internal/testing/polltest"
	"github.com/meshswarm/meshswarm/secrets"
)

// TestSilentGiveWay: idle connections keep no node out, neither from their own address nor from others.
func TestSilentGiveWay(t *testing.T) {
	h := newHarness(t, Limits{Conns: 6, Anonymous: 4, PerSource: 3}, func(s *Server) {
		s.handle(post("/member", AccessMember), whoami)
	})
	dial := func(from string) net.Conn {
		t.Helper()
		d := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.ParseIP(from)}}
		c, err := d.Dial("tcp", h.addr)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { c.Close() })
		return c
	}
	var silent []net.Conn
	for range 5 {
		silent = append(silent, dial("127.0.0.1"))
	}
	other := dial("127.0.0.2")
	for range 3 {
		silent = append(silent, dial("127.0.0.3"))
	}
	ended(t, silent[0])
	ended(t, silent[1])
	for range 3 { // each is accepted after all of the above
		if err := h.call("w1", "/member", nil); err != nil {
			t.Errorf("a member: %v", err)
		}
	}
	if n := h.server.conns.anonymousOf("127.0.0.2"); n != 1 {
		t.Error("the one connection of a source gave way to the many of others")
	}
	_ = other.Close()
}

func TestNodeConnections(t *testing.T) {
	h := newHarness(t, Limits{PerNode: 3}, func(s *Server) { s.handle(post("/member", AccessMember), whoami) })
	evil := h.identity("w1", secrets.RoleWorker)
	for range 3 {
		rawTLS(t, h.addr, evil, ProtoHTTP)
	}
	polltest.Until(t, "three connections", func() bool { return len(h.server.conns.of("w1")) == 3 })
	if err := h.client(evil).Call(t.Context(), h.addr, "/member", nil, nil); err == nil {
		t.Error("the node's fourth connection is served")
	}
	if err := h.call("w2", "/member", nil); err != nil {
		t.Errorf("another node: %v", err)
	}
}

// TestTurns: a limited number of requests of one caller is worked on at once. Another caller does not wait for them.
func TestTurns(t *testing.T) {
	var working, most atomic.Int32
	release := make(chan struct{})
	h := newHarness(t, Limits{}, func(s *Server) {
		s.handle(post("/quick", AccessMember), whoami)
		s.handle(post("/work", AccessMember), http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
			n := working.Add(1)
			for m := most.Load(); n > m && !most.CompareAndSwap(m, n); m = most.Load() {
			}
			select {
			case <-release:
			case <-r.Context().Done():
			}
			working.Add(-1)
		}))
	})
	busy := h.client(h.identity("w1", secrets.RoleWorker))
	// The requests share this connection. Otherwise each would begin its own handshake.
	if err := busy.Call(t.Context(), h.addr, "/quick", nil, nil); err != nil {
		t.Fatal(err)
	}
	const requests = 3 * maxAtOnce
	done := make(chan error, requests)
	for range requests {
		go func() { done <- busy.Call(t.Context(), h.addr, "/work", nil, nil) }()
	}
	polltest.Until(t, "the limit", func() bool { return working.Load() == maxAtOnce })
	if err := h.call("w2", "/quick", nil); err != nil {
		t.Errorf("another node: %v", err)
	}
	close(release)
	for range requests {
		if err := <-done; err != nil {
			t.Errorf("a request that waited: %v", err)
		}
	}
	if n := most.Load(); n != maxAtOnce {
		t.Errorf("%d at once", n)
	}
}

// TestTurnsRate: after a burst the requests of a caller are served at a rate. Another caller does not wait for them.
func TestTurnsRate(t *testing.T) {
	bubbletest.Test(t, func(t *testing.T) {
		limits := newCallerLimits()
		waits := func(caller string, requests int) time.Duration {
			start := time.Now()
			for range requests {
				release, err := limits.acquire(t.Context(), caller)
				if err != nil {
					t.Fatal(err)
				}
				release()
			}
			return time.Since(start).Round(time.Millisecond)
		}
		if d := waits("w1", burst); d != 0 {
			t.Errorf("a burst takes %v", d)
		}
		if d := waits("w1", 10); d != 10*requestGap {
			t.Errorf("10 requests after a burst take %v", d)
		}
		if d := waits("w2", burst); d != 0 {
			t.Errorf("another caller waits %v", d)
		}
		<-time.After(time.Minute)
		if d := waits("w1", burst); d != 0 {
			t.Errorf("after a minute a burst takes %v", d)
		}
		for range maxWaiting {
			limits.add("w1")
		}
		if _, err := limits.acquire(t.Context(), "w1"); !errors.Is(err, ErrTooMany) {
			t.Errorf("one too many: %v", err)
		}
	})
}

// TestAnonymousBody: callers without a certificate cannot send much.
func TestAnonymousBody(t *testing.T) {
	h := newHarness(t, Limits{}, func(s *Server) {
		s.handle(post("/any", AccessAnyone), http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			var v any
			if err := ReadJSON(r, &v); err != nil {
				WriteError(w, err)
			}
		}))
	})
	tr := newTransport(func(ctx context.Context, addr string) (net.Conn, error) {
		return dialTLS(ctx, (&net.Dialer{}).DialContext, addr, secrets.UnverifiedTLS(ProtoHTTP))
	})
	defer tr.CloseIdleConnections()
	req, err := newRequest(t.Context(), http.MethodPost, h.addr, "/any", io.LimitReader(endless{}, 1<<30))
	if err != nil {
		t.Fatal(err)
	}
	resp, err := tr.RoundTrip(req)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusRequestEntityTooLarge {
		t.Errorf("a GiB: %s", resp.Status)
	}
}

type endless struct{}

func (endless) Read(p []byte) (int, error) { return len(p), nil }

func TestLogLimiter(t *testing.T) {
	var out bytes.Buffer
	c := NewLogLimiter(slog.New(slog.NewTextHandler(&out, nil)))
	for range 1000 {
		c.Warn("w1", "asked for too much")
		c.Warn("w2", "asked for too much")
	}
	if n := strings.Count(out.String(), "\n"); n != 2 {
		t.Errorf("%d lines:\n%s", n, out.String())
	}
	if n := c.count("w1", "asked for too much", time.Now().Add(lineGap)); n != 1000 {
		t.Errorf("the next line counts %d", n)
	}
	for i := range 10 * maxLines {
		c.Warn(strings.Repeat("x", i%1000)+string(rune('a'+i/1000)), "is new")
	}
	if n := len(c.lines); n > maxLines+1 {
		t.Errorf("%d lines in memory", n)
	}
}

func TestSourceOf(t *testing.T) {
	for addr, want := range map[string]string{
		"192.0.2.1:80":           "192.0.2.1",
		"[::ffff:192.0.2.1]:80":  "192.0.2.1",
		"[2001:db8::1:2:3:4]:80": "2001:db8::/64",
		"[fe80::1%eth0]:80":      "fe80::/64",
		"x":                      "x",
	} {
		if got := sourceOf(addr); got != want {
			t.Errorf("%s: %s, want %s", addr, got, want)
		}
	}
}

// anonymousOf counts the connections of a source that have not presented a certificate.
func (t *connTracker) anonymousOf(source string) int {
	t.mu.Lock()
	defer t.mu.Unlock()
	if l := t.sources[source]; l != nil {
		return l.Len()
	}
	return 0
}
