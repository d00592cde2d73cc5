package executor

import (
	"context"
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/client"

	"github.com/meshswarm/meshswarm/state"
)

// An engine that sends no events at all: each task whose containers have changed is checked, and no other.
func TestReconcile(t *testing.T) {
	const well, starting, sick = "Up 1 hour (healthy)", "Up 1 second (health: starting)", "Up 1 hour (unhealthy)"
	statuses := map[string][2]string{ // in the first list, and in later ones; "": there is no container
		"well": {well, well}, "exited": {well, "Exited (1)"}, "removed": {well, ""}, "sick": {well, sick},
		"healed": {starting, well},
	}
	asked, lists := make(chan struct{}), 0
	engine := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		for range 2 { // the test looks in between
			select {
			case asked <- struct{}{}:
			case <-r.Context().Done():
				return
			}
		}
		var list []container.Summary
		for id, s := range statuses {
			for _, status := range []string{"Up 1 hour", s[min(lists, 1)]} {
				c := container.Summary{Status: status, State: container.StateExited,
					Labels: map[string]string{state.LabelSwarm: "s", state.LabelNode: "n", state.LabelTask: id}}
				if strings.HasPrefix(status, "Up") {
					c.State = container.StateRunning
				}
				if status != "" {
					list = append(list, c)
				}
			}
		}
		lists++
		_ = json.NewEncoder(w).Encode(list)
	}))
	defer engine.Close()
	api, err := client.NewClientWithOpts(client.WithHost("tcp://" + engine.Listener.Addr().String()))
	if err != nil {
		t.Fatal(err)
	}
	events := assemble(Config{Client: api, NodeID: "n", SwarmID: "s"}).events
	kicks := map[string]<-chan struct{}{}
	for id := range statuses {
		kicks[id], _ = events.watch(id)
	}
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	defer running.Wait()
	defer cancel()
	running.Go(func() { events.reconcile(ctx, time.Millisecond) })
	for i, want := range []string{"", "exited healed removed sick well", "exited healed removed sick",
		"exited removed sick"} {
		<-asked
		var got []string
		for id, c := range kicks {
			if len(c) > 0 {
				<-c
				got = append(got, id)
			}
		}
		slices.Sort(got)
		if strings.Join(got, " ") != want {
			t.Errorf("after %d lists: checked %q, want %q", i, got, want)
		}
		<-asked
	}
}
