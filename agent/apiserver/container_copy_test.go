package apiserver

import (
	"encoding/json"
	"net/http"
	"strings"
	"testing"

	"github.com/docker/docker/api/types/container"
)

// A copy into a container succeeds only if its mounts have been synced. integration/power shows the effect.
func TestCopyIsSynced(t *testing.T) {
	mounts := []container.MountPoint{{Source: t.TempDir(), RW: true}}
	mux := http.NewServeMux()
	mux.Handle("/", oldEngine(t, nil))
	mux.HandleFunc("PUT /v1.41/containers/{id}/archive", func(http.ResponseWriter, *http.Request) {})
	mux.HandleFunc("GET /v1.41/containers/known/json", func(w http.ResponseWriter, _ *http.Request) {
		_ = json.NewEncoder(w).Encode(map[string]any{"Mounts": mounts})
	})
	_, c := start(t, Config{Node: managerNode(newFakeCluster(t)), Engine: startEngine(t, mux)})
	copyTo := func(id string) error {
		return c.CopyToContainer(t.Context(), id, "/", strings.NewReader(""), container.CopyToContainerOptions{})
	}
	if err := copyTo("known"); err != nil {
		t.Error(err)
	}
	if err := copyTo("gone"); err == nil || !strings.Contains(err.Error(), "may not be on the disk") {
		t.Errorf("with unknown mounts: %v", err)
	}
}
