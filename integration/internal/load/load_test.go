package load_test

import (
	"context"
	"net"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/integration/internal/load"
)

// TestRun: each request is counted as successful, failed or missed.
func TestRun(t *testing.T) {
	for name, keep := range map[string]bool{"new connections": false, "kept connections": true} {
		t.Run(name, func(t *testing.T) {
			ctx, enough := context.WithTimeout(t.Context(), time.Minute)
			defer enough()
			var served, bad, conns atomic.Int32
			srv := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				if served.Add(1) == 50 {
					enough()
				}
				if r.URL.Path == "/bad" {
					bad.Add(1)
					w.WriteHeader(http.StatusBadGateway)
				}
				_, _ = w.Write([]byte("x"))
			}))
			srv.Config.ConnState = func(_ net.Conn, s http.ConnState) {
				if s == http.StateNew {
					conns.Add(1)
				}
			}
			srv.Start()
			defer srv.Close()
			r := load.Run(ctx, load.Config{URLs: []string{srv.URL, srv.URL + "/bad"}, Rate: 100, Workers: 4,
				KeepAlive: keep})
			// Requests that were missed were not sent.
			if r.Sent < 50 || int(served.Load()) != r.Sent || r.Failed == 0 || int(bad.Load()) != r.Failed ||
				len(r.Errors) == 0 {
				t.Errorf("%v; %d served, %d of them bad", r, served.Load(), bad.Load())
			}
			if shared := conns.Load() < served.Load()/2; shared != keep {
				t.Errorf("%d connections", conns.Load())
			}
		})
	}
}

// TestRunStartsAtOnce: a load that ends before its second request is due has sent the first.
func TestRunStartsAtOnce(t *testing.T) {
	srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		_, _ = w.Write([]byte("x"))
	}))
	defer srv.Close()
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	for rate, want := range map[int]int{0: 0, 1: 1} {
		r := load.Run(ctx, load.Config{URLs: []string{srv.URL}, Rate: rate, Workers: 1})
		if r.Sent != want || r.Failed > 0 {
			t.Errorf("with the rate %d: %v", rate, r)
		}
	}
}
