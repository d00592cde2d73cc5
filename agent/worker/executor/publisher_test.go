package executor_test

import (
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/docker/docker/client"

	"github.com/meshswarm/meshswarm/agent/worker/executor"
)

// TestPublisher: the engine reports the container that has a port of the host.
func TestPublisher(t *testing.T) {
	engine := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		answer := `[]`
		if strings.HasSuffix(r.URL.Path, "/containers/json") &&
			r.URL.Query().Get("filters") == `{"publish":{"9090/tcp":true}}` {
			answer = `[{"Id":"1","Names":["/old-web"]}]`
		}
		w.Header().Set("Content-Type", "application/json")
		_, _ = io.WriteString(w, answer)
	}))
	defer engine.Close()
	api, err := client.NewClientWithOpts(
		client.WithHost(strings.Replace(engine.URL, "http", "tcp", 1)),
		client.WithVersion("1.41"),
	)
	if err != nil {
		t.Fatal(err)
	}
	defer api.Close()
	e, err := executor.New(executor.Config{
		Client:   api,
		NodeID:   "n",
		SwarmID:  "s",
		Hostname: "host1",
		Dir:      t.TempDir(),
		Binary:   program(t),
		Networks: networks,
		Network:  newNetwork(t),
	})
	if err != nil {
		t.Fatal(err)
	}
	if got := e.Publisher(t.Context(), "tcp", 9090); got != "old-web" {
		t.Errorf("got %q", got)
	}
	if got := e.Publisher(t.Context(), "udp", 9090); got != "" {
		t.Errorf("another port: %q", got)
	}
}
