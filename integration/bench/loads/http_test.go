package loads

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"
)

// TestUploadCountsArrivals: the result is what the server reports by its own clock, not what the client has written.
func TestUploadCountsArrivals(t *testing.T) {
	var asked atomic.Int64
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.HasPrefix(r.URL.Path, pathTaken) {
			n := asked.Add(1)
			fmt.Fprintln(w, n*1e9, n*int64(4*time.Second))
		}
		_, _ = io.Copy(io.Discard, r.Body)
	}))
	defer s.Close()
	r, err := Run(t.Context(), Spec{Kind: Upload, Addr: s.Listener.Addr().String(), For: time.Millisecond})
	if err != nil || r.Value != 2 {
		t.Errorf("1 GB in 4 s: %+v, %v", r, err)
	}
}

// TestConnections: Kept stays on its connections, Fresh has one for each request, and a site gets HTTPS with its name.
func TestConnections(t *testing.T) {
	for _, kind := range []Kind{Kept, Fresh} {
		var conns, requests atomic.Int64
		s := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if requests.Add(1) == 5 || r.Host != "a.test" || r.TLS.ServerName != "a.test" {
				w.WriteHeader(http.StatusBadGateway)
			}
			_, _ = w.Write(zeros[:page])
		}))
		s.Config.ConnState = func(_ net.Conn, state http.ConnState) {
			if state == http.StateNew {
				conns.Add(1)
			}
		}
		s.StartTLS()
		_, err := Run(t.Context(), Spec{Kind: kind, Addr: s.Listener.Addr().String(), Site: "a.test", For: time.Hour})
		s.Close()
		if err == nil || !strings.Contains(err.Error(), "502") {
			t.Errorf("%s: a failed request gives %v", kind, err)
		}
		if want := map[Kind]int64{Kept: 1, Fresh: 5}[kind]; conns.Load() != want || requests.Load() != 5 {
			t.Errorf("%s: %d requests on %d connections, want 5 on %d", kind, requests.Load(), conns.Load(), want)
		}
	}
}
