package config

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/docker/docker/api/types/volume"
	"github.com/docker/docker/client"
)

// TestEngineIsReplaced: one client outlives an upgrade of its engine, and a downgrade.
func TestEngineIsReplaced(t *testing.T) {
	type release struct{ announces, serves string }
	var now atomic.Pointer[release]
	var refusals atomic.Int64
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Api-Version", now.Load().announces)
		body, _ := io.ReadAll(r.Body)
		switch {
		case r.URL.Path == "/_ping":
		case r.URL.Path != "/v"+now.Load().serves+"/volumes/create", !strings.Contains(string(body), "good"):
			refusals.Add(1)
			w.WriteHeader(http.StatusBadRequest)
		default:
			fmt.Fprint(w, "{}")
		}
	}))
	defer server.Close()
	t.Setenv(client.EnvOverrideAPIVersion, "")
	c, err := EngineClient("tcp://" + server.Listener.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	for i, r := range []release{{"1.41", "1.41"}, {"1.55", "1.51"}, {"1.43", "1.43"}} {
		now.Store(&r)
		refusals.Store(0)
		for _, name := range []string{"good", "good", "bad"} {
			_, err := c.VolumeCreate(t.Context(), volume.CreateOptions{Name: name})
			if (err == nil) != (name == "good") {
				t.Errorf("%v, %s: %v", r, name, err)
			}
		}
		got, want := refusals.Load(), int64(1+min(i, 1))
		if got != want {
			t.Errorf("%v: %d requests were refused, want %d", r, got, want)
		}
	}
}
