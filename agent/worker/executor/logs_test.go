package executor

import (
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/docker/docker/client"
	"github.com/docker/docker/pkg/stdcopy"
)

// The last line of a sandbox's output says why it could not start.
func TestLastLine(t *testing.T) {
	engine := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Query().Get("tail") != "1" || r.URL.Path != "/v1.51/containers/box/logs" {
			http.NotFound(w, r)
			return
		}
		_, _ = stdcopy.NewStdWriter(w, stdcopy.Stderr).Write([]byte("exec /meshswarm: no such file or directory\n"))
	}))
	defer engine.Close()
	api, err := client.NewClientWithOpts(
		client.WithHost("tcp://"+engine.Listener.Addr().String()),
		client.WithVersion("1.51"),
	)
	if err != nil {
		t.Fatal(err)
	}
	defer api.Close()
	e := assemble(Config{Client: api})
	for id, want := range map[string]string{"box": "exec /meshswarm: no such file or directory", "gone": ""} {
		if got := e.containers.lastLine(t.Context(), id); got != want {
			t.Errorf("%s said %q, want %q", id, got, want)
		}
	}
}
