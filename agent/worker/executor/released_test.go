package executor

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/api/types/volume"
	"github.com/docker/docker/client"

	"github.com/meshswarm/meshswarm/internal/testing/releasedtest"
	"github.com/meshswarm/meshswarm/state"
)

// TestReleasedLabels: containers and volumes of tasks get the labels by which tools and later versions find them.
func TestReleasedLabels(t *testing.T) {
	today := map[string]string{}
	add := func(what string, labels map[string]string) {
		for label, value := range labels {
			today[what+" "+label] = value
		}
	}
	engine := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var o volume.CreateOptions
		if err := json.NewDecoder(r.Body).Decode(&o); err != nil {
			t.Errorf("%s %s: %v", r.Method, r.URL, err)
		}
		if o.Labels[state.LabelVolumeID] != "" { // it is random
			o.Labels[state.LabelVolumeID] = "VOLUME-ID"
		}
		add("volume", o.Labels)
		_, _ = w.Write([]byte("{}"))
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
	e := assemble(Config{Client: api, SwarmID: "SWARM-ID", NodeID: "NODE-ID", Hostname: "HOST"})
	e.engine.setInfo(&Engine{OSType: "linux", Architecture: "x86_64"})
	spec := &swarm.ContainerSpec{
		Image:  "web",
		Mounts: []mount.Mount{{Type: mount.TypeVolume, Source: "data", Target: "/data"}},
	}
	made, err := e.Controller(state.AssignedTask{
		Task: state.Task{ID: "TASK-ID", ServiceID: "SERVICE-ID", ServiceName: "SERVICE", Slot: 2},
		Spec: swarm.TaskSpec{ContainerSpec: spec},
	})
	if err != nil {
		t.Fatal(err)
	}
	c := made.(*controller)
	add("container", c.labels(spec))
	add("sandbox", c.sandbox.config("image", spec).Labels)
	if err := c.volumes.createNamed(t.Context(), spec); err != nil {
		t.Fatal(err)
	}
	releasedtest.Check(t, "labels", today, nil)
}
