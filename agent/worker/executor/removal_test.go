package executor

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"sync/atomic"
	"testing"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/volume"

	"github.com/meshswarm/meshswarm/state"
)

// TestRemovalUnderWay: if the engine is already removing a container, remove waits until it is gone.
func TestRemovalUnderWay(t *testing.T) {
	requests := 0
	e := assemble(Config{Client: podmanAPI(t, map[string]http.HandlerFunc{
		"DELETE containers/one": func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Content-Type", "application/json")
			requests++
			if requests < 3 {
				w.WriteHeader(http.StatusConflict)
				_, _ = w.Write([]byte(`{"message":"removal of container one is already in progress"}`))
				return
			}
			w.WriteHeader(http.StatusNotFound)
			_, _ = w.Write([]byte(`{"message":"No such container: one"}`))
		},
	})})
	if err := e.containers.remove(t.Context(), "one"); err != nil || requests != 3 {
		t.Errorf("%v after %d requests", err, requests)
	}
}

func TestRemovalWhileTheProcessExits(t *testing.T) {
	for failures, succeeds := range map[int]bool{1: true, removalTries: false} {
		requests := 0
		e := assemble(Config{Client: podmanAPI(t, map[string]http.HandlerFunc{
			"DELETE containers/one": func(w http.ResponseWriter, _ *http.Request) {
				requests++
				if requests <= failures {
					http.Error(w, "container state improper: stopped", http.StatusInternalServerError)
					return
				}
				w.WriteHeader(http.StatusNoContent)
			},
		})})
		if err := e.containers.remove(t.Context(), "one"); (err == nil) != succeeds {
			t.Errorf("after %d failures: %v", failures, err)
		}
	}
}

// A move, a restore and `volume rm --force` remove the containers of a volume right after their tasks have ended.
func TestLogIsKeptBeforeItsVolumeIsFreed(t *testing.T) {
	answer := func(v any) http.HandlerFunc {
		return func(w http.ResponseWriter, _ *http.Request) { _ = json.NewEncoder(w).Encode(v) }
	}
	ended := container.Summary{
		ID: "one", State: container.StateExited, Mounts: []container.MountPoint{{Type: mount.TypeVolume, Name: "data"}},
		Labels: map[string]string{
			state.LabelSwarm: "swarm", state.LabelNode: "node", state.LabelTask: "t1",
			"com.docker.swarm.service.name": "db",
		},
	}
	for _, failure := range []error{nil, errors.New("interrupted")} {
		var removed atomic.Bool
		kept := false
		api := podmanAPI(t, map[string]http.HandlerFunc{
			"GET volumes":           answer(volume.ListResponse{Volumes: []*volume.Volume{{Name: "data"}}}),
			"GET containers/json":   answer([]container.Summary{ended}),
			"DELETE containers/one": func(http.ResponseWriter, *http.Request) { removed.Store(true) },
		})
		cfg := Config{Client: api, Dir: t.TempDir(), SwarmID: "swarm", NodeID: "node"}
		cfg.BeforeRemoval = func(_ context.Context, c container.Summary) error {
			kept = c.ID == "one" && !removed.Load()
			return failure
		}
		err := assemble(cfg).volumes.free(t.Context(), "data", true)
		if !errors.Is(err, failure) || !kept || removed.Load() != (failure == nil) {
			t.Errorf("with %v: %v, kept %t, removed %t", failure, err, kept, removed.Load())
		}
	}
}
