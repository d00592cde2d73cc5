package service

import (
	"net/http"
	"net/http/httptest"
	"strconv"
	"testing"

	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/client"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/state"
)

// The leader of the last release would drop a guard, so the command refuses that in its place.
func TestOldSwarmGuards(t *testing.T) {
	var spec swarm.ServiceSpec
	spec.Labels = map[string]string{state.LabelWeb: "a.test:80,auth=users"}

	for name, c := range map[string]struct {
		level     int
		add       string
		remove    []string
		isRefused bool
	}{
		"a dropped guard":  {level: state.Oldest, add: "a.test:80,log", isRefused: true},
		"on purpose":       {level: state.Oldest, add: "a.test:80,log", remove: []string{"a.test"}},
		"a kept guard":     {level: state.Oldest, add: "a.test:80,log,auth=users"},
		"a leader decides": {level: state.Level, add: "a.test:80,log"},
	} {
		t.Run(name, func(t *testing.T) {
			server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
				w.Header().Set(api.LevelHeader, strconv.Itoa(c.level))
			}))
			defer server.Close()

			node, err := client.NewClientWithOpts(client.WithHost("tcp://" + server.Listener.Addr().String()))
			if err != nil {
				t.Fatal(err)
			}
			defer node.Close()

			err = checkOldSwarmGuards(t.Context(), node, spec, []string{c.add}, c.remove)
			if (err != nil) != c.isRefused {
				t.Errorf("--web-add %s: got %v, want a refusal: %t", c.add, err, c.isRefused)
			}
		})
	}
}
