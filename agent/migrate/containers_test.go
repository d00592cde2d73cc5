package migrate

import (
	"encoding/json"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/client"
	"github.com/google/go-cmp/cmp"

	"github.com/meshswarm/meshswarm/agent/logs/tasklog"
	"github.com/meshswarm/meshswarm/state"
)

// Kinds of engines.
const (
	onDocker  = "docker"
	onBuiltin = "builtin"
)

// fakeNode is a data directory, and an engine with running containers. Their IDs are their names.
type fakeNode struct {
	t        *testing.T
	dir      string
	kind     string
	engine   *client.Client
	running  []container.Summary
	restarts map[string]container.RestartPolicyMode

	mu    sync.Mutex
	calls []string
}

func newFakeNode(t *testing.T, kind string) *fakeNode {
	n := &fakeNode{t: t, dir: t.TempDir(), kind: kind, restarts: map[string]container.RestartPolicyMode{}}
	mux := http.NewServeMux()
	mux.HandleFunc("GET /{v}/containers/json", func(w http.ResponseWriter, _ *http.Request) {
		_ = json.NewEncoder(w).Encode(n.running)
	})
	mux.HandleFunc("GET /{v}/containers/{id}/json", n.inspect)
	mux.HandleFunc("/{v}/containers/{id}/{do...}", func(w http.ResponseWriter, r *http.Request) {
		n.mu.Lock()
		defer n.mu.Unlock()
		n.calls = append(n.calls, r.PathValue("do")+" "+r.PathValue("id"))
	})
	server := httptest.NewServer(mux)
	t.Cleanup(server.Close)

	var err error
	n.engine, err = client.NewClientWithOpts(client.WithHost("tcp://" + server.Listener.Addr().String()))
	if err != nil {
		t.Fatal(err)
	}
	return n
}

func (n *fakeNode) inspect(w http.ResponseWriter, r *http.Request) {
	c := n.running[slices.IndexFunc(n.running, func(c container.Summary) bool { return c.ID == r.PathValue("id") })]
	host := &container.HostConfig{
		NetworkMode:   container.NetworkMode(c.HostConfig.NetworkMode),
		RestartPolicy: container.RestartPolicy{Name: n.restarts[c.ID]},
	}
	_ = json.NewEncoder(w).Encode(container.InspectResponse{
		ContainerJSONBase: &container.ContainerJSONBase{ID: c.ID, HostConfig: host},
		Config:            &container.Config{},
	})
}

// run adds a container as version 0.minor starts it.
func (n *fakeNode) run(minor int, name, network string, labels map[string]string) {
	c := container.Summary{ID: name, Names: []string{"/" + name}, Labels: labels}
	c.HostConfig.NetworkMode = network
	n.running = append(n.running, c)

	if n.kind != onDocker {
		writeTree(n.t, filepath.Join(n.dir, "engine", "c", name), map[string]string{
			"container.json": fmt.Sprintf(`{"running":true,"shared_locks":%t}`, minor >= 4),
		})
	}
}

// sandbox adds the sandbox of a task, with the name box-TASK.
func (n *fakeNode) sandbox(minor int, task, network string) {
	n.run(minor, "box-"+task, network, map[string]string{state.LabelTask: task, state.LabelSandbox: task})

	spec := `{}`
	if minor >= 5 {
		spec = `{"TaskSockets":"available"}`
	}
	writeTree(n.t, filepath.Join(n.dir, "sandboxes", task), map[string]string{"spec.json": spec})
}

// task adds a task whose ID and container are named after its service.
func (n *fakeNode) task(minor int, service, network string) {
	n.sandbox(minor, service, "none")
	labels := map[string]string{state.LabelTask: service, labelService: service, labelTaskName: service}
	if minor >= 5 {
		labels[tasklog.Label] = "{}"
	}
	n.run(minor, service, network, labels)
}

func TestWhichTasksAreOld(t *testing.T) {
	for _, kind := range []string{onDocker, onBuiltin} {
		n := newFakeNode(t, kind)
		for minor := 6; minor >= 2; minor-- {
			n.task(minor, fmt.Sprint("v", minor), fmt.Sprint("container:box-v", minor))
		}

		err := CheckContainers(t.Context(), n.dir, n.engine)
		const want = "an old version started the tasks of v2, v3, v4" +
			": replace them with `meshswarm service update --force SERVICE`"
		if err == nil || err.Error() != want || n.calls != nil {
			t.Errorf("%s: error %v and changes %q, want only the error %q", kind, err, n.calls, want)
		}
	}
}

func TestNothingOf06IsOld(t *testing.T) {
	for _, kind := range []string{onDocker, onBuiltin} {
		n := newFakeNode(t, kind)
		n.task(6, "web", "container:box-web")
		n.sandbox(6, "attached", "none")
		n.run(6, "mine", "container:box-attached", map[string]string{state.LabelTask: "attached"})
		n.run(6, "copier", "none", map[string]string{state.LabelTask: "web"})
		n.run(6, "committed", "none", map[string]string{state.LabelTask: "web", labelTaskName: "web"})
		n.run(6, "starting", "none", nil)

		if err := CheckContainers(t.Context(), n.dir, n.engine); err != nil {
			t.Errorf("%s: %v", kind, err)
		}
		err := StopOldContainers(t.Context(), n.dir, n.engine, slog.New(slog.DiscardHandler))
		if err != nil || n.calls != nil {
			t.Errorf("%s: the start does %q: %v", kind, n.calls, err)
		}
	}
}

func TestOtherNodesContainersStay(t *testing.T) {
	other, n := newFakeNode(t, onDocker), newFakeNode(t, onDocker)
	other.task(4, "theirs", "container:box-theirs")
	n.running = other.running
	n.task(6, "own", "container:box-own")

	if err := CheckContainers(t.Context(), n.dir, n.engine); err != nil {
		t.Error(err)
	}
}

func TestEngineThatIsNotRunning(t *testing.T) {
	n := newFakeNode(t, onDocker)
	n.task(4, "web", "container:box-web")
	away, err := client.NewClientWithOpts(client.WithHost("unix://" + filepath.Join(n.dir, "no.sock")))
	if err != nil {
		t.Fatal(err)
	}

	if err := StopOldContainers(t.Context(), n.dir, away, slog.New(slog.DiscardHandler)); err != nil {
		t.Error(err)
	}
}

func TestStopOldContainers(t *testing.T) {
	for name, c := range map[string]struct {
		add   func(*fakeNode)
		named string
		want  []string
	}{
		"task": {
			func(n *fakeNode) { n.task(4, "web", "container:box-web") },
			"tasks of web:", []string{"stop web", "stop box-web"},
		},
		"task in the host's network": {
			func(n *fakeNode) { n.task(4, "web", "host") },
			"tasks of web:", []string{"stop web", "stop box-web"},
		},
		"attached container, which the node restarts": {
			func(n *fakeNode) {
				n.sandbox(4, "a", "none")
				n.run(4, "mine", "container:box-a", nil)
			},
			"containers mine:", []string{"stop mine", "stop box-a"},
		},
		"connected container": {
			func(n *fakeNode) {
				n.run(4, "mine", "none", nil)
				n.sandbox(4, "a", "container:mine")
			},
			"containers mine:", []string{"stop mine", "stop box-a", "start mine"},
		},
		"container without a restart policy": {
			func(n *fakeNode) { n.run(3, "once", "none", nil) },
			"containers once:", []string{"stop once"},
		},
	} {
		t.Run(name, func(t *testing.T) {
			n := newFakeNode(t, onBuiltin)
			n.restarts["mine"] = container.RestartPolicyAlways
			n.task(6, "new", "container:box-new")
			c.add(n)

			if err := CheckContainers(t.Context(), n.dir, n.engine); !strings.Contains(fmt.Sprint(err), c.named) {
				t.Errorf("the refusal is %v, want %q in it", err, c.named)
			}
			if err := StopOldContainers(t.Context(), n.dir, n.engine, slog.New(slog.DiscardHandler)); err != nil {
				t.Fatal(err)
			}
			if diff := cmp.Diff(c.want, n.calls); diff != "" {
				t.Errorf("requests to the engine (-want +got):\n%s", diff)
			}
		})
	}
}
