package apiserver

import (
	"encoding/json"
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/docker/docker/api/types/container"
	"github.com/klauspost/compress/gzhttp"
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

func TestCopyIsCompressedWithZstd(t *testing.T) {
	files := strings.Repeat("an archive ", 10_000)
	mux := http.NewServeMux()
	mux.Handle("/", oldEngine(t, nil))
	mux.HandleFunc("GET /v1.41/containers/{id}/archive", func(w http.ResponseWriter, r *http.Request) {
		if asked := r.Header.Get("Accept-Encoding"); asked != "" {
			t.Errorf("the engine is asked for the encoding %q, want none", asked)
		}
		_, _ = io.WriteString(w, files)
		if r.PathValue("id") == "broken" {
			panic(http.ErrAbortHandler)
		}
	})
	_, c := start(t, Config{Node: managerNode(newFakeCluster(t)), Engine: startEngine(t, mux)})

	encoding := ""
	web := &http.Client{Transport: gzhttp.Transport(c.HTTPClient().Transport,
		gzhttp.TransportCustomEval(func(h http.Header) bool {
			encoding = h.Get("Content-Encoding")
			return true
		}))}
	download := func(id string) ([]byte, error) {
		resp, err := web.Get("http://node/v1.41/containers/" + id + "/archive?path=/")
		if err != nil {
			return nil, err
		}
		defer resp.Body.Close()
		return io.ReadAll(resp.Body)
	}

	if got, err := download("whole"); err != nil || string(got) != files || encoding != "zstd" {
		t.Errorf("got %d bytes in the encoding %q (%v), want %d in zstd", len(got), encoding, err, len(files))
	}
	if got, err := download("broken"); err == nil {
		t.Errorf("an archive that breaks off gives %d bytes, want an error", len(got))
	}
}
