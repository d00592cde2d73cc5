package converge

import (
	"context"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/docker/docker/client"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/cmd/internal/command"
)

// managerThat returns a client of a manager that answers pings, and leaves other requests to answer.
func managerThat(t *testing.T, answer func(http.ResponseWriter)) *client.Client {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/_ping" {
			answer(w)
		}
	}))
	t.Cleanup(server.Close)
	node, err := client.NewClientWithOpts(client.WithHost("tcp://" + server.Listener.Addr().String()))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { node.Close() })
	return node
}

func TestStoppingManagerIsHiccup(t *testing.T) {
	for name, c := range map[string]struct {
		answer func(http.ResponseWriter)
		want   bool
	}{
		"no leader":           {func(w http.ResponseWriter) { w.WriteHeader(http.StatusServiceUnavailable) }, true},
		"gone after the ping": {func(http.ResponseWriter) { panic(http.ErrAbortHandler) }, true},
		"gone amid an answer": {func(w http.ResponseWriter) { w.Header().Set("Content-Length", "9") }, true},
		"no access":           {func(w http.ResponseWriter) { w.WriteHeader(http.StatusForbidden) }, false},
	} {
		const withServices = true
		_, err := api.New(managerThat(t, c.answer)).DeployProgress(t.Context(), "shop", 2, 0, withServices)
		if got := Hiccup(err, time.Now()); got != c.want {
			t.Errorf("%s: Hiccup(%v) = %v", name, err, got)
		}
		if Hiccup(err, time.Now().Add(-patience)) {
			t.Errorf("%s: the command would never give up", name)
		}
	}
}

func TestWaitOutlastsElection(t *testing.T) {
	var elected atomic.Bool
	node := managerThat(t, func(w http.ResponseWriter) {
		if !elected.Swap(true) {
			w.WriteHeader(http.StatusServiceUnavailable)
			return
		}
		io.WriteString(w, `{"Ready": true}`)
	})
	p := &command.Program{Out: io.Discard, Err: io.Discard}
	if err := Wait(t.Context(), p, node, "web", Options{}); err != nil {
		t.Error(err)
	}
}

// A signal ends the wait with an error that says what continues, even while the node does not answer.
func TestConvergeInterrupted(t *testing.T) {
	node, err := command.DialHost("unix:///nowhere/s")
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()

	err = Wait(ctx, &command.Program{Out: io.Discard}, node, "web", Options{})
	if !errors.Is(err, context.Canceled) || !strings.Contains(err.Error(), "goes on in the background") {
		t.Errorf("Wait = %v, want the interruption, and what goes on", err)
	}
}
