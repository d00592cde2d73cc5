package disk

import (
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"testing"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/volume"
	"github.com/docker/docker/client"

	"github.com/meshswarm/meshswarm/agent/worker/executor"
	"github.com/meshswarm/meshswarm/engine/shim"
)

// testNode is a Disk on a stand-in for the built-in engine. Copiers, guards and writers are real processes.
type testNode struct {
	*Disk
	t   *testing.T
	dir string

	lock       sync.Mutex
	volumes    map[string]volume.Volume
	containers map[string]container.InspectResponse
	copiers    map[string]*exec.Cmd
}

func newTestNode(t *testing.T) *testNode {
	n := &testNode{
		t: t, dir: t.TempDir(), volumes: map[string]volume.Volume{},
		containers: map[string]container.InspectResponse{}, copiers: map[string]*exec.Cmd{},
	}
	mux := http.NewServeMux()
	handle := func(pattern string, answer func(name string) (any, bool)) {
		mux.HandleFunc(pattern, func(w http.ResponseWriter, r *http.Request) {
			n.lock.Lock()
			defer n.lock.Unlock()
			if v, ok := answer(r.PathValue("name")); ok && !r.URL.Query().Has("filters") {
				_ = json.NewEncoder(w).Encode(v)
			} else if ok {
				_, _ = w.Write([]byte("[]"))
			} else {
				http.NotFound(w, r)
			}
		})
	}
	handle("GET /v1.51/volumes", func(string) (any, bool) {
		var list volume.ListResponse
		for _, v := range n.volumes {
			list.Volumes = append(list.Volumes, &v)
		}
		return list, true
	})
	handle("GET /v1.51/volumes/{name}", func(name string) (any, bool) { v, ok := n.volumes[name]; return v, ok })
	handle("DELETE /v1.51/volumes/{name}", func(name string) (any, bool) {
		delete(n.volumes, name)
		return nil, os.RemoveAll(n.path(name)) == nil
	})
	handle("GET /v1.51/containers/{name}/json", func(id string) (any, bool) { c, ok := n.containers[id]; return c, ok })
	handle("GET /v1.51/containers/json", func(string) (any, bool) {
		all := []container.Summary{}
		for id, c := range n.containers {
			all = append(all, container.Summary{ID: id, Mounts: c.Mounts})
		}
		return all, true
	})
	server := httptest.NewServer(mux)
	api, err := client.NewClientWithOpts(
		client.WithHost("tcp://"+server.Listener.Addr().String()), client.WithVersion("1.51"))
	check(t, err)
	t.Cleanup(func() {
		_ = api.Close()
		server.Close()
		for id := range n.copiers {
			t.Errorf("the copier of %s is left", id)
			_ = n.Stop(context.Background(), id)
		}
	})
	n.Disk = New(Config{
		Client: api, Helpers: n, Dir: filepath.Join(n.dir, "disk"), Changed: func() {},
		Logger: slog.New(slog.DiscardHandler),
	})
	return n
}

func check(t *testing.T, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

// path returns the place of VOLUME or VOLUME/file.
func (n *testNode) path(name string) string { return filepath.Join(n.dir, "volumes", name) }

func (n *testNode) Engine(context.Context) (e executor.Engine, _ error) {
	e.ID = executor.BuiltinID
	return e, nil
}

func (n *testNode) Start(_ context.Context, command, dir string, _ []mount.Mount, _ map[string]string) (string, error) {
	cmd := exec.Command("/proc/self/exe", command, dir)
	n.lock.Lock()
	defer n.lock.Unlock()
	n.copiers[dir] = cmd
	return dir, cmd.Start()
}

func (n *testNode) Stop(_ context.Context, id string) error {
	n.lock.Lock()
	defer n.lock.Unlock()
	_, _ = n.copiers[id].Process.Kill(), n.copiers[id].Wait()
	delete(n.copiers, id)
	return nil
}

func (n *testNode) CreateIncomplete(_ context.Context, name string, labels map[string]string) (volume.Volume, error) {
	n.lock.Lock()
	defer n.lock.Unlock()
	if _, ok := n.volumes[name]; !ok {
		n.volumes[name] = volume.Volume{Name: name, Driver: "local", Mountpoint: n.path(name), Labels: labels}
	}
	return n.volumes[name], os.MkdirAll(n.path(name), 0o755)
}

func (n *testNode) Locate(_ context.Context, name string) (string, map[string]string, error) {
	return name, nil, nil
}

func (n *testNode) MakeRoom(context.Context, string) error { return nil }

// with gives the node the volume "data" with the file "file".
func (n *testNode) with(content []byte) *testNode {
	_, err := n.CreateIncomplete(n.t.Context(), "data", map[string]string{"of": "user"})
	check(n.t, err, os.WriteFile(n.path("data/file"), content, 0o644))
	return n
}

func (n *testNode) has(name string) bool {
	n.lock.Lock()
	defer n.lock.Unlock()
	_, ok := n.volumes[name]
	return ok
}

// run runs a script in the volume "data" as its writer "db".
func (n *testNode) run(script string, paused bool) (pid int) {
	dir, cmd := n.t.TempDir(), exec.Command("sh", "-c", script)
	cmd.Dir = n.path("data")
	check(n.t, shim.Spec{Native: &shim.Native{}}.Write(dir), cmd.Start())
	n.t.Cleanup(func() { _, _ = cmd.Process.Kill(), cmd.Wait() })
	n.lock.Lock()
	defer n.lock.Unlock()
	n.containers["db"] = container.InspectResponse{
		ContainerJSONBase: &container.ContainerJSONBase{
			Name: "/db", LogPath: filepath.Join(dir, shim.LogFile),
			State: &container.State{Running: true, Paused: paused, Pid: cmd.Process.Pid},
		},
		Mounts: []container.MountPoint{{Name: "data", RW: true}},
	}
	return cmd.Process.Pid
}
