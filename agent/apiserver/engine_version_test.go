package apiserver

import (
	"encoding/json"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	cerrdefs "github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/network"
)

// An engine that is older than the socket does what the client requests, or the client gets an error.
func TestOlderEngine(t *testing.T) {
	var (
		mu    sync.Mutex
		asked []string
	)
	refuse := ""
	mux := http.NewServeMux()
	mux.HandleFunc("/_ping", func(w http.ResponseWriter, _ *http.Request) { w.Header().Set("Api-Version", "1.41") })
	mux.HandleFunc("/", func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		mu.Lock()
		defer mu.Unlock()
		asked = append(asked, r.Method+" "+r.URL.Path+" "+string(body))
		w.Header().Set("Content-Type", "application/json")
		switch {
		case r.Method == http.MethodGet && !strings.HasSuffix(r.URL.Path, "/networks/n1"):
			w.WriteHeader(http.StatusNotFound)
		case refuse != "" && strings.HasSuffix(r.URL.Path, refuse):
			w.WriteHeader(http.StatusForbidden)
			_, _ = io.WriteString(w, `{"message":"no room"}`)
		case r.Method == http.MethodPost:
			w.WriteHeader(http.StatusCreated)
			_, _ = io.WriteString(w, `{"Id":"c1"}`)
		}
	})
	_, c := start(t, Config{Node: managerNode(newFakeCluster(t)), Engine: startEngine(t, mux)})
	took := func(part string) string {
		mu.Lock()
		defer mu.Unlock()
		defer func() { asked = nil }()
		i := slices.IndexFunc(asked, func(a string) bool { return strings.Contains(a, part) })
		if i < 0 {
			return ""
		}
		return asked[i]
	}

	for name, tt := range map[string]struct {
		config container.Config
		host   container.HostConfig
		want   string
	}{
		"start interval": {container.Config{Healthcheck: &container.HealthConfig{StartInterval: time.Second}},
			container.HostConfig{},
			`"--health-start-interval" requires API version 1.44, but the Docker daemon API version is 1.41`},
		"annotation": {container.Config{}, container.HostConfig{Annotations: map[string]string{"a": "b"}}, "1.43"},
		"subpath": {container.Config{}, container.HostConfig{
			Mounts: []mount.Mount{{VolumeOptions: &mount.VolumeOptions{Subpath: "x"}}},
		}, "volume-subpath"},
	} {
		t.Run(name, func(t *testing.T) {
			_, err := c.ContainerCreate(t.Context(), &tt.config, &tt.host, nil, nil, "")
			wantError(t, err, cerrdefs.IsInvalidArgument, tt.want)
		})
	}
	wantError(t, c.ContainerStop(t.Context(), "x", container.StopOptions{Signal: "HUP"}), cerrdefs.IsInvalidArgument,
		`"--signal" requires API version 1.42`)

	nets := &network.NetworkingConfig{
		EndpointsConfig: map[string]*network.EndpointSettings{
			"a": {Aliases: []string{"x"}},
			"b": {MacAddress: "02:42:ac:11:00:02"},
		},
	}
	host := &container.HostConfig{NetworkMode: "b"}
	if made, err := c.ContainerCreate(t.Context(), &container.Config{Image: "i"}, host, nets, nil, ""); err != nil ||
		made.ID != "c1" {
		t.Fatalf("two networks: %+v, %v", made, err)
	}
	mu.Lock()
	all := slices.Clone(asked)
	mu.Unlock()
	var sent struct {
		MacAddress       string
		NetworkingConfig struct{ EndpointsConfig map[string]any }
	}
	if err := json.Unmarshal([]byte(strings.SplitN(took("/containers/create"), " ", 3)[2]), &sent); err != nil ||
		len(sent.NetworkingConfig.EndpointsConfig) != 1 || sent.NetworkingConfig.EndpointsConfig["b"] == nil ||
		sent.MacAddress != "02:42:ac:11:00:02" {
		t.Errorf("made as %+v, %v", sent, err)
	}
	if last := all[len(all)-1]; !strings.Contains(last, "/networks/a/connect") ||
		!strings.Contains(last, `"Container":"c1"`) || !strings.Contains(last, `"x"`) {
		t.Errorf("the other network: %s", last)
	}
	refuse = "/connect"
	_, err := c.ContainerCreate(t.Context(), &container.Config{Image: "i"}, host, nets, nil, "")
	wantError(t, err, cerrdefs.IsPermissionDenied, "no room")
	if took("DELETE /v1.41/containers/c1") == "" {
		t.Error("a container that is not in all its networks is left")
	}
	if _, err := c.NetworkCreate(t.Context(), "x", network.CreateOptions{Driver: "bridge"}); err != nil {
		t.Fatal(err)
	}
	if got := took("/networks/create"); !strings.Contains(got, `"CheckDuplicate":true`) {
		t.Errorf("a second network of that name: %s", got)
	}
}

func TestAnnotationsInPodman(t *testing.T) {
	for release, applies := range map[string]bool{"4.3.1": false, "5.0.3": false, "5.1.0": true, "5.4.2": true} {
		t.Run(release, func(t *testing.T) {
			mux := http.NewServeMux()
			mux.HandleFunc("/_ping", func(w http.ResponseWriter, _ *http.Request) {
				w.Header().Set("Api-Version", "1.41")
				w.Header().Set("Libpod-Api-Version", release)
			})
			mux.HandleFunc("POST /v1.41/containers/create", func(w http.ResponseWriter, _ *http.Request) {
				w.WriteHeader(http.StatusCreated)
				_, _ = io.WriteString(w, `{"Id":"c1"}`)
			})
			_, c := start(t, Config{Node: managerNode(newFakeCluster(t)), Engine: startEngine(t, mux)})

			host := &container.HostConfig{Annotations: map[string]string{"io.container.manager": "libpod"}}
			_, err := c.ContainerCreate(t.Context(), &container.Config{Image: "i"}, host, nil, nil, "")

			if !applies {
				wantError(t, err, cerrdefs.IsInvalidArgument, `"--annotation" requires API version 1.43`)
			} else if err != nil {
				t.Errorf("the container is refused: %v", err)
			}
		})
	}
}
