package apiserver

import (
	"encoding/json"
	"errors"
	"net/http"
	"sync/atomic"
	"testing"

	cerrdefs "github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/filters"
	"github.com/docker/docker/api/types/network"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
)

// single adds a container that a user runs on the node, in a network and with a host port.
func single(t *testing.T, fc *fakeCluster, id, networkID string) {
	t.Helper()
	fc.apply(t,
		state.Op{Action: state.Create, Object: &state.Revision{
			ServiceID:   id,
			SpecVersion: 1,
			Spec:        swarm.TaskSpec{NetworkAttachmentSpec: &swarm.NetworkAttachmentSpec{ContainerID: id}},
			Endpoint: &swarm.EndpointSpec{Ports: []swarm.PortConfig{
				{TargetPort: 80, PublishedPort: 18103, PublishMode: swarm.PortConfigPublishModeHost},
			}},
		}},
		state.Op{Action: state.Create, Object: &state.Task{
			ID:           id,
			ServiceID:    id,
			ServiceName:  "tool",
			SpecVersion:  1,
			NodeID:       testNode,
			DesiredState: swarm.TaskStateRunning,
			Status:       swarm.TaskStatus{State: swarm.TaskStateRunning},
			Networks:     []state.Attachment{{NetworkID: networkID}},
		}})
}

// What a container used is free as soon as the engine reports that it has exited, even if the swarm notices a moment
// later.
func TestNetworkOfEndedContainer(t *testing.T) {
	fc := newFakeCluster(t)
	var running atomic.Bool
	mux := http.NewServeMux()
	mux.HandleFunc("/_ping", func(w http.ResponseWriter, _ *http.Request) { w.Header().Set("Api-Version", "1.51") })
	mux.HandleFunc("GET /v1.51/containers/{id}/json", func(w http.ResponseWriter, r *http.Request) {
		if running.Load() {
			_ = json.NewEncoder(w).Encode(map[string]any{"Id": "c", "State": map[string]any{"Running": true}})
			return
		}
		w.WriteHeader(http.StatusNotFound)
		go func(task *state.Task) { // the node reports it
			task.Status.State = swarm.TaskStateComplete
			_, _ = fc.applyNext(
				state.Batch{Ops: []state.Op{{Action: state.Update, Object: task, Expected: task.Modified}}})
		}(fc.store.View().Task(r.PathValue("id")).Clone())
	})
	mux.HandleFunc("GET /v1.51/networks/{name}", func(w http.ResponseWriter, r *http.Request) {
		if r.PathValue("name") != "mine" {
			w.WriteHeader(http.StatusNotFound)
			return
		}
		_ = json.NewEncoder(w).Encode(map[string]string{"Name": "mine", "Scope": "local"})
	})
	mux.HandleFunc("POST /v1.51/networks/prune",
		func(w http.ResponseWriter, _ *http.Request) { _, _ = w.Write([]byte("{}")) })
	_, c := start(t, Config{Node: managerNode(fc), Engine: startEngine(t, mux)})

	_, err := c.NetworkCreate(t.Context(), "mine", network.CreateOptions{Driver: "overlay"})
	wantError(t, err, cerrdefs.IsConflict, "network with name mine already exists")
	for _, remove := range []func(string) error{
		func(id string) error { return c.NetworkRemove(t.Context(), id) },
		func(id string) error { // its port is free, too
			_, err := c.ServiceCreate(t.Context(), spec("late", publish(18103, "")), swarm.ServiceCreateOptions{})
			return errors.Join(err, c.ServiceRemove(t.Context(), "late"), c.NetworkRemove(t.Context(), id))
		},
		func(string) error {
			r, err := c.NetworksPrune(t.Context(), filters.NewArgs())
			if len(r.NetworksDeleted) != 1 {
				t.Errorf("pruned %v", r.NetworksDeleted)
			}
			return err
		},
	} {
		made, err := c.NetworkCreate(t.Context(), "n"+state.NewID(),
			network.CreateOptions{Driver: "overlay", Attachable: true})
		if err != nil {
			t.Fatal(err)
		}
		id := state.NewID()
		single(t, fc, id, made.ID)
		running.Store(true)
		wantError(t, c.NetworkRemove(t.Context(), made.ID), cerrdefs.IsInvalidArgument, "is in use by container tool")
		_, err = c.ServiceCreate(t.Context(), spec("web", publish(18103, "")), swarm.ServiceCreateOptions{})
		wantError(t, err, cerrdefs.IsInvalidArgument,
			"port '18103' is already in use by container 'tool' on node node1")
		running.Store(false)
		if err := remove(made.ID); err != nil {
			t.Error(err)
		}
	}
}
