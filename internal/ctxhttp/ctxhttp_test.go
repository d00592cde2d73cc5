package ctxhttp

import (
	"context"
	"io"
	"net"
	"net/http"
	"testing"
	"time"

	"go.uber.org/goleak"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// Serve outlasts a handler that is slow to end, but no connection that is idle or hijacked.
func TestServeWaitsForHandlers(t *testing.T) {
	for _, listenerFails := range []bool{false, true} {
		ln, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		began, served := make(chan struct{}), make(chan error, 1)
		mux := http.NewServeMux()
		mux.HandleFunc("/idle", func(http.ResponseWriter, *http.Request) { began <- struct{}{} })
		mux.HandleFunc("/hijacked", func(w http.ResponseWriter, _ *http.Request) {
			if c, _, err := http.NewResponseController(w).Hijack(); err == nil {
				t.Cleanup(func() { _ = c.Close() })
			}
			began <- struct{}{}
		})
		mux.HandleFunc("/slow", func(_ http.ResponseWriter, r *http.Request) {
			began <- struct{}{}
			<-r.Context().Done()
			select {
			case err := <-served:
				t.Errorf("the listener fails: %t; Serve has returned before its handler", listenerFails)
				served <- err
			case <-time.After(50 * time.Millisecond):
			}
			close(began)
		})
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		go func() { served <- Serve(ctx, &http.Server{Handler: mux}, ln) }()
		for _, path := range []string{"/idle", "/hijacked", "/slow"} {
			c, err := net.Dial("tcp", ln.Addr().String())
			if err != nil {
				t.Fatal(err)
			}
			defer c.Close()
			_, _ = io.WriteString(c, "GET "+path+" HTTP/1.1\r\nHost: node\r\n\r\n")
			<-began
		}
		if listenerFails {
			_ = ln.Close()
		} else {
			cancel()
		}
		<-began
		if err := <-served; (err != nil) != listenerFails {
			t.Errorf("the listener fails: %t; Serve returned %v", listenerFails, err)
		}
	}
}
