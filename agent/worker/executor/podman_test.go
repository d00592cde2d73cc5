package executor

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/docker/docker/api/types"
	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/api/types/volume"
	"github.com/docker/docker/client"

	"github.com/meshswarm/meshswarm/state"
)

// podmanAPI answers like Podman where that differs from Docker.
func podmanAPI(t *testing.T, routes map[string]http.HandlerFunc) *client.Client {
	t.Helper()
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/_ping" {
			w.Header().Set(podmanHeader, "4.3.1")
			w.Header().Set("Api-Version", "1.41")
			return
		}
		_, path, _ := strings.Cut(strings.TrimPrefix(r.URL.Path, "/"), "/") // the version
		for route, fn := range routes {
			if method, start, _ := strings.Cut(route, " "); r.Method == method && strings.HasPrefix(path, start) {
				fn(w, r)
				return
			}
		}
		http.NotFound(w, r)
	}))
	t.Cleanup(s.Close)
	api, err := client.NewClientWithOpts(
		client.WithHost("tcp://"+s.Listener.Addr().String()),
		client.WithAPIVersionNegotiation(),
	)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = api.Close() })
	return api
}

// TestInspectPodman: without privileges, Podman reports neither that it has none nor that it cannot limit anything.
func TestInspectPodman(t *testing.T) {
	for name, tt := range map[string]struct {
		info            string
		rootless, limit bool
	}{
		"root":                 {`{"CgroupVersion":"1","MemoryLimit":true}`, false, true},
		"rootless, cgroups v1": {`{"CgroupVersion":"1","MemoryLimit":true,"Rootless":true}`, true, false},
		"rootless, cgroups v2": {`{"CgroupVersion":"2","MemoryLimit":true,"Rootless":true}`, true, true},
	} {
		e, err := InspectEngine(t.Context(), podmanAPI(t, map[string]http.HandlerFunc{
			"GET info": func(w http.ResponseWriter, _ *http.Request) { _, _ = w.Write([]byte(tt.info)) },
		}))
		if err != nil || !e.Podman || slices.Contains(e.SecurityOptions, "name=rootless") != tt.rootless ||
			e.MemoryLimit != tt.limit {
			t.Errorf("%s: %+v, %v", name, e, err)
		}
	}
}

func TestPodmanWithoutControllers(t *testing.T) {
	for _, c := range []struct {
		controllers, driver, runtime string
		acceptsLimit                 bool
	}{
		{`[]`, "systemd", "crun", false},
		{`["pids"]`, "systemd", "crun", true},
		{`[]`, "cgroupfs", "runc", false},
		{`[]`, "cgroupfs", "crun", true},
	} {
		e, err := InspectEngine(t.Context(), podmanAPI(t, map[string]http.HandlerFunc{
			"GET info": func(w http.ResponseWriter, _ *http.Request) {
				fmt.Fprintf(w, `{"CgroupVersion":"2","PidsLimit":true,"Rootless":true,"CgroupDriver":%q,`+
					`"DefaultRuntime":%q}`, c.driver, c.runtime)
			},
			"GET libpod/info": func(w http.ResponseWriter, _ *http.Request) {
				fmt.Fprintf(w, `{"host":{"cgroupControllers":%s}}`, c.controllers)
			},
		}))
		if err != nil || e.PidsLimit != c.acceptsLimit {
			t.Errorf("%+v: it accepts a limit of processes: %t, %v", c, e.PidsLimit, err)
		}
	}
}

// TestPodmanLogDrivers: tasks stay away from a node that lists some log drivers, but not theirs.
func TestPodmanLogDrivers(t *testing.T) {
	for listed, want := range map[string][]string{`[]`: nil, `["k8s-file"]`: {"k8s-file", "json-file"}} {
		e, err := InspectEngine(t.Context(), podmanAPI(t, map[string]http.HandlerFunc{
			"GET info": func(w http.ResponseWriter, _ *http.Request) {
				fmt.Fprintf(w, `{"Plugins":{"Log":%s}}`, listed)
			},
		}))
		if err != nil || !slices.Equal(e.Plugins.Log, want) {
			t.Errorf("with %s: %q, %v", listed, e.Plugins.Log, err)
		}
	}
}

// TestPodmanVolumes: Podman lists volumes that have any of the requested labels. Only the task's own are removed with
// it.
func TestPodmanVolumes(t *testing.T) {
	of := func(task string) map[string]string {
		l := Labels("swarm1", "node1")
		if task != "" {
			l[state.LabelTask] = task
		}
		return l
	}
	var mu sync.Mutex
	var removed []string
	api := podmanAPI(t, map[string]http.HandlerFunc{
		"GET volumes": func(w http.ResponseWriter, _ *http.Request) {
			_ = json.NewEncoder(w).Encode(volume.ListResponse{Volumes: []*volume.Volume{
				{Name: "data", Labels: of("")},
				{Name: "secrets", Labels: of("task1")},
				{Name: "others", Labels: of("task2")},
			}})
		},
		"DELETE volumes/": func(w http.ResponseWriter, r *http.Request) {
			mu.Lock()
			defer mu.Unlock()
			removed = append(removed, r.URL.Path[strings.LastIndex(r.URL.Path, "/")+1:])
			w.WriteHeader(http.StatusNoContent)
		},
	})
	e := assemble(Config{Client: api, SwarmID: "swarm1", NodeID: "node1"})
	if err := e.engineVolumes.removeContent(t.Context(), "task1"); err != nil {
		t.Fatal(err)
	}
	if !slices.Equal(removed, []string{"secrets"}) {
		t.Errorf("removed %v", removed)
	}
}

func TestPodmanGetsOnlyVariablesWithValues(t *testing.T) {
	got := withValues([]string{"A=1", "HTTPS_PROXY", "*", "AWS_*", "EMPTY="})
	if want := []string{"A=1", "EMPTY="}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

// TestReportedGaps: a node reports what its engine lacks, and nothing else.
func TestReportedGaps(t *testing.T) {
	podman := func(version string, options ...string) Engine {
		return Engine{Podman: true, ServerVersion: version, SecurityOptions: options}
	}
	subpath, interval := state.MissingSubpath.Entry(), state.MissingStartInterval.Entry()
	ulimits := state.NoLimit(state.LimitUlimits)
	details := state.MissingLogDetails.Entry()
	for name, tt := range map[string]struct {
		api  string
		info Engine
		want []swarm.PluginDescription
	}{
		"Docker 20.10":  {api: "1.41", want: []swarm.PluginDescription{subpath, interval}},
		"Docker 25":     {api: "1.44", want: []swarm.PluginDescription{subpath}},
		"Docker 26":     {api: "1.45"},
		"root's Podman": {"1.41", podman("4.3.1"), []swarm.PluginDescription{details, subpath}},
		"rootless Podman 5.4": {
			"1.41", podman("5.4.2", "name=rootless"), []swarm.PluginDescription{ulimits, details, subpath},
		},
		"rootless Podman 5.8": {"1.44", podman("5.8.0", "name=rootless"), []swarm.PluginDescription{details, subpath}},
	} {
		api := podmanAPI(t, nil)
		api.NegotiateAPIVersionPing(types.Ping{APIVersion: tt.api})
		engine := &engineClient{api: api}
		engine.setInfo(&tt.info)
		if got := engine.missingOptions(tt.info); !slices.Equal(got, tt.want) {
			t.Errorf("%s: %v, want %v", name, got, tt.want)
		}
	}
}
