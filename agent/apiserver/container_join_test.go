package apiserver

import (
	"encoding/json"
	"errors"
	"net/http"
	"testing"

	cerrdefs "github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/network"
	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/client"

	"github.com/meshswarm/meshswarm/agent/manager/control"
	"github.com/meshswarm/meshswarm/internal/testing/polltest"
	"github.com/meshswarm/meshswarm/state"
)

// joiningNode is a worker whose engine runs every container in the network that has the container's name.
func joiningNode(t *testing.T, dir string, f *fakeAttacher) *client.Client {
	mux := http.NewServeMux()
	mux.HandleFunc("/_ping", func(w http.ResponseWriter, _ *http.Request) { w.Header().Set("Api-Version", "1.41") })
	mux.HandleFunc("GET /v1.41/events", func(http.ResponseWriter, *http.Request) {})
	mux.HandleFunc("GET /v1.41/containers/{id}/json", func(w http.ResponseWriter, r *http.Request) {
		id := r.PathValue("id")
		_ = json.NewEncoder(w).Encode(map[string]any{
			"Id": id, "Name": "/tool", "HostConfig": map[string]any{"NetworkMode": id},
			"State": map[string]any{"Status": "running", "Running": true, "StartedAt": "now"},
			"NetworkSettings": map[string]any{
				"Networks": map[string]any{id: map[string]any{"IPAddress": "172.17.0.2"}},
			},
		})
	})
	l := &fakeNode{status: control.Status{State: swarm.LocalNodeStateActive, NodeID: testWorker}}
	_, c := start(t, Config{
		Node: l, Engine: startEngine(t, mux), Member: memberWith(Member{Attacher: f}), DataDir: dir,
	})
	return c
}

func TestRunningContainerJoins(t *testing.T) {
	dir, f := t.TempDir(), &fakeAttacher{}
	c := joiningNode(t, dir, f)
	wantError(t, c.NetworkConnect(t.Context(), "shop", "host", nil), cerrdefs.IsInvalidArgument, "sharing network")
	if err := c.NetworkConnect(t.Context(), "shop", "bridge",
		&network.EndpointSettings{Aliases: []string{"x"}}); err != nil {
		t.Fatal(err)
	}
	seen, err := c.ContainerInspect(t.Context(), "bridge")
	if err != nil {
		t.Fatal(err)
	}
	if in := seen.NetworkSettings.Networks; len(in) != 2 || in["shop"] == nil ||
		in["bridge"].IPAddress != "172.17.0.2" {
		t.Errorf("it is in %v", in)
	}

	// The next node finds the container without its task.
	next := &fakeAttacher{}
	joiningNode(t, dir, next)
	var a state.AttachedContainer
	polltest.Until(t, "a new task", func() bool {
		next.mu.Lock()
		defer next.mu.Unlock()
		for _, a = range next.attached {
			return true
		}
		return false
	})
	if !a.Joins || a.Container != "bridge" || a.Started != "now" || a.Networks[0].Aliases[0] != "x" {
		t.Errorf("asked for %+v", a)
	}
}

func TestRefusedJoinIsNotStored(t *testing.T) {
	c := joiningNode(t, t.TempDir(), &fakeAttacher{refuse: errors.New("no free address")})
	wantError(t, c.NetworkConnect(t.Context(), "shop", "bridge", nil), cerrdefs.IsConflict, "no free address")
	if seen, err := c.ContainerInspect(t.Context(), "bridge"); err != nil || len(seen.NetworkSettings.Networks) != 1 {
		t.Errorf("%+v, %v", seen.NetworkSettings, err)
	}
}
