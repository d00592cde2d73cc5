package config

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"net/http/httptrace"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/client"
)

// TestEngineShutdown has an engine that closes its listener, and goes on serving the connections that are open.
func TestEngineShutdown(t *testing.T) {
	socket := filepath.Join(t.TempDir(), "s")
	listener, err := net.Listen("unix", socket)
	if err != nil {
		t.Fatal(err)
	}
	answer := func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Api-Version", "1.41")
		fmt.Fprint(w, "{}")
	}
	server := &http.Server{Handler: http.HandlerFunc(answer), ReadHeaderTimeout: time.Minute}
	go func() { _ = server.Serve(listener) }() // it ends with the listener
	defer server.Close()
	c, err := EngineClient("unix://" + socket)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()

	requests := map[string]func() error{
		"create": func() error {
			_, err := c.ContainerCreate(t.Context(), &container.Config{}, nil, nil, nil, "web")
			return err
		},
		"start": func() error { return c.ContainerStart(t.Context(), "web", container.StartOptions{}) },
	}
	for name, request := range requests {
		if err := request(); err != nil {
			t.Fatalf("%s before the shutdown: %v", name, err)
		}
	}
	// net/http drops a connection whose writer was slow to report, so make sure that one is kept.
	keepConnection(t, c)
	listener.Close()
	for name, request := range requests {
		if err := request(); !client.IsErrConnectionFailed(err) {
			t.Errorf("%s during the shutdown: %v, want a failed connection", name, err)
		}
	}
	if _, err := c.ContainerInspect(t.Context(), "web"); err != nil {
		t.Errorf("inspect during the shutdown: %v", err)
	}
}

// keepConnection repeats a request until the client keeps its connection open.
func keepConnection(t *testing.T, c *client.Client) {
	t.Helper()
	var kept atomic.Bool
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	ctx = httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{
		PutIdleConn: func(err error) { kept.Store(err == nil) },
	})
	for !kept.Load() {
		if _, err := c.ContainerInspect(ctx, "web"); err != nil {
			t.Fatalf("the client keeps no connection: %v", err)
		}
	}
}
