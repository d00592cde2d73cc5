package apiserver

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	cerrdefs "github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/network"
	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/client"
	"github.com/docker/go-connections/nat"

	"github.com/meshswarm/meshswarm/agent/manager/control"
	"github.com/meshswarm/meshswarm/state"
)

// fakeAttacher has one attachable network, and can reject containers.
type fakeAttacher struct {
	refuse error

	mu       sync.Mutex
	attached []state.AttachedContainer
	detached atomic.Int32
}

func (f *fakeAttacher) Labels() map[string]string {
	return map[string]string{"meshswarm.node": "n", state.LabelSwarm: "s"}
}

func (f *fakeAttacher) Attachable(context.Context) ([]state.AssignedNetwork, error) {
	return []state.AssignedNetwork{
		{ID: "net1", Name: "shop", Attachable: true, Subnets: []netip.Prefix{netip.MustParsePrefix("10.0.16.0/24")}},
	}, nil
}

func (f *fakeAttacher) PodmanNetwork(_ context.Context, name string, _ bool) (container.NetworkMode, []string, error) {
	binds := []string{"/d/hosts:/etc/hosts:rw", "/d/resolv.conf:/etc/resolv.conf:rw"}
	return container.NetworkMode("ns:/d/" + name), binds, nil
}

func (f *fakeAttacher) Attach(_ context.Context, a state.AttachedContainer) (func(), error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.refuse != nil {
		return nil, f.refuse
	}
	f.attached = append(f.attached, a)
	return func() { f.detached.Add(1) }, nil
}

func (f *fakeAttacher) Disconnect(context.Context, state.AssignedTask, string) error {
	f.detached.Add(1)
	return f.refuse
}

// containerEngine has one container, and records the requests.
type containerEngine struct {
	mu     sync.Mutex
	made   container.CreateRequest
	asked  []string
	broken bool // it cannot start containers
	// startsAfter is how many lists of containers it takes until the container runs.
	startsAfter int
	podman      bool
	pid         int // of the container, once a client has attached to it
}

func (e *containerEngine) start(t *testing.T) *client.Client {
	mux := http.NewServeMux()
	handle := func(pattern string, answer func(w http.ResponseWriter, r *http.Request) (int, any)) {
		mux.HandleFunc(pattern, func(w http.ResponseWriter, r *http.Request) {
			e.mu.Lock()
			defer e.mu.Unlock()
			code, body := answer(w, r)
			w.Header().Set("Content-Type", "application/json")
			w.WriteHeader(code)
			if body != nil {
				_ = json.NewEncoder(w).Encode(body)
			}
		})
	}
	mux.HandleFunc("/_ping", func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Api-Version", "1.41")
		if e.podman {
			w.Header().Set("Libpod-Api-Version", "4.3.1")
		}
	})
	handle("POST /v1.41/containers/one/attach", func(http.ResponseWriter, *http.Request) (int, any) {
		e.pid = 77
		return http.StatusOK, nil
	})
	handle("POST /v1.41/containers/create", func(_ http.ResponseWriter, r *http.Request) (int, any) {
		if err := json.NewDecoder(r.Body).Decode(&e.made); err != nil {
			t.Error(err)
		}
		return http.StatusCreated, container.CreateResponse{ID: "c0123456789abcdef"}
	})
	handle("GET /v1.41/containers/one/json", func(http.ResponseWriter, *http.Request) (int, any) {
		return http.StatusOK, map[string]any{
			"Id":              "c0123456789abcdef",
			"Name":            "/one",
			"State":           map[string]any{"StartedAt": "before", "Pid": e.pid},
			"HostConfig":      e.made.HostConfig,
			"Config":          e.made.Config,
			"NetworkSettings": map[string]any{"SandboxID": "kept"},
		}
	})
	handle("GET /v1.41/containers/c0123456789abcdef/json", func(http.ResponseWriter, *http.Request) (int, any) {
		return http.StatusOK, map[string]any{
			"Id":              "c0123456789abcdef",
			"HostConfig":      map[string]any{},
			"NetworkSettings": map[string]any{"SandboxID": "kept"},
		}
	})
	for _, what := range []string{"start", "stop"} {
		for _, id := range []string{"one", "c0123456789abcdef"} {
			handle("POST /v1.41/containers/"+id+"/"+what, func(http.ResponseWriter, *http.Request) (int, any) {
				e.asked = append(e.asked, what)
				if e.broken {
					return http.StatusInternalServerError, map[string]string{"message": "no such program"}
				}
				return http.StatusNoContent, nil
			})
		}
	}
	handle("GET /v1.41/containers/json", func(_ http.ResponseWriter, r *http.Request) (int, any) {
		status := container.StateRunning
		e.startsAfter--
		if e.startsAfter > 0 {
			status = container.StateExited
		}
		return http.StatusOK, []container.Summary{{ID: "one", State: status, Labels: e.made.Labels}}
	})
	handle("DELETE /v1.41/containers/c0123456789abcdef", func(http.ResponseWriter, *http.Request) (int, any) {
		e.asked = append(e.asked, "remove")
		return http.StatusNoContent, nil
	})
	handle("/", func(http.ResponseWriter, *http.Request) (int, any) {
		return http.StatusNotFound, map[string]string{"message": "engine: no such thing"}
	})
	return startEngine(t, mux)
}

// attachedNode is a worker, which has to ask the managers for networks.
func attachedNode(t *testing.T) (*containerEngine, *fakeAttacher, *fakeNode, *client.Client) {
	t.Helper()
	return attachedNodeOn(t, &containerEngine{})
}

func attachedNodeOn(t *testing.T, e *containerEngine) (*containerEngine, *fakeAttacher, *fakeNode, *client.Client) {
	t.Helper()
	f := &fakeAttacher{}
	l := &fakeNode{status: control.Status{State: swarm.LocalNodeStateActive, NodeID: testWorker}}
	_, c := start(t, Config{Node: l, Engine: e.start(t), Member: memberWith(Member{Attacher: f})})
	return e, f, l, c
}

func shopContainer(t *testing.T, c *client.Client, autoRemove bool) {
	t.Helper()
	_, err := c.ContainerCreate(
		t.Context(),
		&container.Config{
			Image:        "busybox",
			Hostname:     "alpha",
			Labels:       map[string]string{"a": "b"},
			ExposedPorts: nat.PortSet{"80/tcp": {}},
		},
		&container.HostConfig{
			NetworkMode: "shop",
			PortBindings: nat.PortMap{
				"80/tcp": {
					{HostPort: "8080"},
				}, "81/tcp": {{HostIP: "127.0.0.1", HostPort: "8081"}, {HostIP: "::1", HostPort: "8081"}},
				"82/tcp": {{HostIP: "127.0.0.1", HostPort: "8082"}, {HostIP: "0.0.0.0", HostPort: "8082"}},
			},
			DNS:        []string{"192.0.2.53"},
			AutoRemove: autoRemove,
			Sysctls:    map[string]string{"net.core.somaxconn": "99", "kernel.msgmax": "1"},
			Binds:      []string{"/x:/y"},
		},
		&network.NetworkingConfig{
			EndpointsConfig: map[string]*network.EndpointSettings{
				"shop": {Aliases: []string{"tool"}, IPAMConfig: &network.EndpointIPAMConfig{IPv4Address: "10.0.16.77"}},
			},
		},
		nil,
		"one",
	)
	if err != nil {
		t.Fatal(err)
	}
}

func TestContainerInSwarmNetwork(t *testing.T) {
	e, f, l, c := attachedNode(t)
	shopContainer(t, c, false)
	h := e.made.HostConfig
	box, ok := strings.CutPrefix(string(h.NetworkMode), "container:"+attachedSandbox)
	if !ok || box == "" || len(h.PortBindings) != 0 || len(h.DNS) != 0 || e.made.Hostname != "" ||
		len(e.made.ExposedPorts) != 0 || e.made.NetworkingConfig != nil {
		t.Errorf("the engine would refuse that, or do it itself: %+v %+v", e.made.Config, h)
	}
	if e.made.Labels["a"] != "b" || e.made.Labels["meshswarm.node"] != "n" ||
		!slices.Equal(h.Binds, []string{"/x:/y"}) || len(h.Sysctls) != 1 {
		t.Errorf("lost on the way: %v %+v", e.made.Labels, h)
	}

	if err := c.ContainerStart(t.Context(), "one", container.StartOptions{}); err != nil {
		t.Fatal(err)
	}
	a := f.attached[0]
	if a.Container != "c0123456789abcdef" || a.Name != "one" || a.Started != "before" || a.Hostname != "alpha" ||
		a.Sandbox != attachedSandbox+box ||
		a.Networks[0].ID != "net1" || !slices.Equal(a.Networks[0].Aliases, []string{"tool", "c0123456789a"}) ||
		a.Networks[0].Addrs[0].String() != "10.0.16.77" ||
		a.Ports[0].PublishedPort != 8080 || a.Ports[0].TargetPort != 80 || a.DNS.Nameservers[0] != "192.0.2.53" ||
		a.Sysctls["net.core.somaxconn"] != "99" || len(a.PublishAt) != 1 ||
		a.PublishAt["meshswarm.publish.8081/tcp"] != "127.0.0.1,::1" {
		t.Errorf("asked for %+v", a)
	}
	l.assignments = state.Assignments{Tasks: map[string]state.AssignedTask{"t": {
		Task: state.Task{
			ID: "t",
			Networks: []state.Attachment{
				{NetworkID: "net1", Addresses: []netip.Prefix{netip.MustParsePrefix("10.0.16.77/24")}},
			},
		},
		Spec: swarm.TaskSpec{NetworkAttachmentSpec: &swarm.NetworkAttachmentSpec{ContainerID: "c0123456789abcdef"}},
	}}}
	seen, err := c.ContainerInspect(t.Context(), "one")
	if err != nil || seen.HostConfig.NetworkMode != "shop" ||
		seen.NetworkSettings.Networks["shop"].IPAddress != "10.0.16.77" || seen.NetworkSettings.SandboxID != "kept" {
		t.Errorf("inspect: %+v %v", seen.NetworkSettings, err)
	}

	if err := c.ContainerRestart(t.Context(), "one", container.StopOptions{}); err != nil {
		t.Fatal(err)
	}
	if len(f.attached) != 2 || !slices.Equal(e.asked, []string{"start", "stop", "start"}) {
		t.Errorf("restart: %d places, asked %v", len(f.attached), e.asked)
	}
}

func TestContainerInSwarmNetworkFails(t *testing.T) {
	e, f, _, c := attachedNode(t)
	shopContainer(t, c, true)
	e.broken = true
	wantError(t, c.ContainerStart(t.Context(), "one", container.StartOptions{}), cerrdefs.IsInternal, "no such program")
	for end := time.Now().Add(time.Minute); f.detached.Load() != 1; time.Sleep(time.Millisecond) {
		if time.Now().After(end) {
			t.Fatalf("the place of a container that did not start was given up %d times", f.detached.Load())
		}
	}
	e.broken, f.refuse, e.asked = false, errors.New("no free address"), nil
	wantError(t, c.ContainerStart(t.Context(), "one", container.StartOptions{}), cerrdefs.IsConflict,
		"container one: no free address")
	if !slices.Equal(e.asked, []string{"remove"}) { // with --rm, the docker command waits for the removal
		t.Errorf("asked %v", e.asked)
	}
}

func TestContainerRefusedInSwarmNetwork(t *testing.T) {
	_, _, _, c := attachedNode(t)
	shop := func(h container.HostConfig) *container.HostConfig { h.NetworkMode = "shop"; return &h }
	for name, tt := range map[string]struct {
		host *container.HostConfig
		net  map[string]*network.EndpointSettings
		want string
	}{
		"SCTP": {shop(container.HostConfig{PortBindings: nat.PortMap{"80/sctp": {{}}}}), nil, "only TCP and UDP"},
		"driver options": {shop(container.HostConfig{}), map[string]*network.EndpointSettings{
			"shop": {DriverOpts: map[string]string{"com.docker.network.endpoint.sysctls": "x"}},
		}, "endpoint.sysctls"},
		"MAC address": {shop(container.HostConfig{}),
			map[string]*network.EndpointSettings{"shop": {MacAddress: "02:42:ac:11:00:02"}},
			"--mac-address does not work"},
		"links": {shop(container.HostConfig{Links: []string{"a:b"}}), nil, "find each other there by name"},
	} {
		t.Run(name, func(t *testing.T) {
			_, err := c.ContainerCreate(t.Context(), &container.Config{Image: "busybox"}, tt.host,
				&network.NetworkingConfig{EndpointsConfig: tt.net}, nil, "")
			wantError(t, err, cerrdefs.IsNotImplemented, tt.want)
		})
	}
	if n, err := c.NetworkInspect(t.Context(), "shop", network.InspectOptions{}); err != nil || !n.Attachable {
		t.Errorf("a worker does not tell of an attachable network: %+v, %v", n, err)
	}
	if _, err := c.ContainerCreate(t.Context(), &container.Config{Image: "busybox"},
		&container.HostConfig{NetworkMode: "bridge"}, nil, nil, ""); err != nil {
		t.Errorf("a container in the engine's own network: %v", err)
	}

	// On a manager, a network that is not attachable is rejected.
	_, m := startManager(t)
	if _, err := m.NetworkCreate(t.Context(), "back", network.CreateOptions{Driver: "overlay"}); err != nil {
		t.Fatal(err)
	}
	_, err := m.ContainerCreate(t.Context(), &container.Config{Image: "busybox"},
		&container.HostConfig{NetworkMode: "back"}, nil, nil, "")
	wantError(t, err, cerrdefs.IsPermissionDenied, "not manually attachable")
}

func TestFirstListWaitsForRestarts(t *testing.T) {
	e, _, l, c := attachedNode(t)
	l.status.NodeID = "n"
	shopContainer(t, c, false)
	e.made.HostConfig.RestartPolicy.Name, e.startsAfter = container.RestartPolicyAlways, 3
	list, err := c.ContainerList(t.Context(), container.ListOptions{})
	if err != nil || len(list) != 1 || list[0].State != container.StateRunning {
		t.Errorf("%+v, %v", list, err)
	}
}

func TestContainerAfterLeave(t *testing.T) {
	_, _, l, c := attachedNode(t)
	shopContainer(t, c, false)
	l.status.State = swarm.LocalNodeStateInactive
	seen, err := c.ContainerInspect(t.Context(), "one")
	if err != nil || len(seen.NetworkSettings.Networks) > 0 {
		t.Errorf("%+v, %v", seen.NetworkSettings, err)
	}
}

func TestConnectionsOutliveTheNode(t *testing.T) {
	dir := t.TempDir()
	first, next := &connections{dir: dir}, &connections{dir: dir}
	for _, id := range []string{"gone", "stays"} {
		err := first.storeConnection(id, connection{FirstID: "first-ID-of-" + id}, func(string) bool { return true })
		if err != nil {
			t.Fatal(err)
		}
	}
	if got := next.engineID("first-ID-of-stays"); got != "stays" || len(next.connected()) != 1 {
		t.Errorf("%s, %v", got, next.connected())
	}
}

// A node that is between two memberships, or locked, starts no attached container without its networks.
func TestAttachedContainerWithoutMember(t *testing.T) {
	e, f := &containerEngine{}, &fakeAttacher{}
	l := &fakeNode{status: control.Status{State: swarm.LocalNodeStateActive, NodeID: testWorker}}
	var gone atomic.Bool
	_, c := start(t, Config{Node: l, Engine: e.start(t), Member: func() (Member, bool) {
		if gone.Load() {
			return Member{}, false
		}
		return Member{Attacher: f}, true
	}})
	shopContainer(t, c, false)
	gone.Store(true)
	err := c.ContainerStart(t.Context(), "one", container.StartOptions{})
	e.mu.Lock()
	defer e.mu.Unlock()
	if err == nil || !strings.Contains(err.Error(), "not part of a swarm") || len(e.asked) > 0 {
		t.Errorf("%v; the engine was asked to %v", err, e.asked)
	}
}
