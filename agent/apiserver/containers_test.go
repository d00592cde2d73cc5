package apiserver

import (
	"context"
	"encoding/json"
	"net/http"
	"net/netip"
	"strings"
	"testing"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/filters"
	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/network"
	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/go-connections/nat"

	"github.com/meshswarm/meshswarm/agent/manager/control"
	"github.com/meshswarm/meshswarm/state"
)

const (
	taskID        = "taskidaaaaaaaaaaaaaaaaaaa"
	taskContainer = "0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef"
)

// taskEngine is an engine with a task's container, its sandbox, and two containers that do not belong to the node.
func taskEngine(t *testing.T) http.Handler {
	labels := map[string]string{state.LabelTask: taskID, swarmTaskLabel: taskID}
	box := map[string]string{state.LabelTask: taskID, state.LabelSandbox: taskID}
	mounts := []container.MountPoint{
		{Type: mount.TypeBind, Source: "/data/hosts", Destination: "/etc/hosts"},
		{Type: mount.TypeBind, Destination: "/run/secrets/key"},
		{Type: mount.TypeVolume, Destination: "/var/lib/data"},
	}
	nets := func(names ...string) *container.NetworkSettingsSummary {
		out := map[string]*network.EndpointSettings{}
		for _, n := range names {
			out[n] = &network.EndpointSettings{NetworkID: n + "id"}
		}
		return &container.NetworkSettingsSummary{Networks: out}
	}
	list := []container.Summary{
		{
			ID:              taskContainer,
			Names:           []string{"/web.1." + taskID},
			ImageID:         "sha256:img",
			State:           "running",
			Labels:          labels,
			Mounts:          mounts,
			NetworkSettings: nets(),
		},
		{ID: "box", State: "running", Labels: box},
		{
			ID:              "own",
			State:           "running",
			Ports:           []container.Port{{PrivatePort: 80, PublicPort: 81, Type: "tcp"}},
			NetworkSettings: nets("bridge"),
		},
		{ID: "ended", State: "exited", NetworkSettings: nets("bridge")},
	}
	inspected := container.InspectResponse{
		ContainerJSONBase: &container.ContainerJSONBase{
			ID:    taskContainer,
			Name:  "/web.1." + taskID,
			State: &container.State{Running: true, Pid: 7},
			HostConfig: &container.HostConfig{
				NetworkMode: "container:box",
				Sysctls:     map[string]string{"kernel.msgmax": "1"},
				Mounts: []mount.Mount{
					{Type: mount.TypeBind, Target: "/etc/hosts"},
					{Type: mount.TypeVolume, Target: "/var/lib/data"},
				},
				Binds: []string{"/data/resolv.conf:/etc/resolv.conf:z", "/a:/b"},
			},
		},
		Mounts: mounts, Config: &container.Config{Labels: labels, ExposedPorts: nat.PortSet{"80/tcp": {},
			"9000/tcp": {}}},
		NetworkSettings: &container.NetworkSettings{},
	}
	mux := http.NewServeMux()
	answer := func(pattern string, v any) {
		mux.HandleFunc(pattern, func(w http.ResponseWriter, r *http.Request) {
			f, _ := filters.FromJSON(r.URL.Query().Get("filters"))
			for _, key := range []string{"network", "publish", "expose", "is-task"} {
				if f.Contains(key) {
					t.Errorf("the engine is asked for %s, which it does not know of tasks", key)
				}
			}
			w.Header().Set("Content-Type", "application/json")
			_ = json.NewEncoder(w).Encode(v)
		})
	}
	mux.HandleFunc("/_ping", func(w http.ResponseWriter, _ *http.Request) { w.Header().Set("Api-Version", "1.51") })
	answer("GET /v1.51/containers/json", list)
	answer("GET /v1.51/containers/"+taskContainer+"/json", inspected)
	answer("GET /v1.51/images/sha256:img/json", map[string]any{
		"Config": map[string]any{
			"ExposedPorts": map[string]any{"80/tcp": map[string]any{}, "9000/tcp": map[string]any{}},
		},
	})
	mux.HandleFunc("GET /v1.51/containers/{id}/stats",
		func(http.ResponseWriter, *http.Request) { t.Error("the engine is asked to measure a task") })
	return mux
}

// taskDialer finds the one container.
type taskDialer struct{ Dialer }

func (taskDialer) TaskContainer(context.Context, string) (string, error) { return taskContainer, nil }

// A task's container looks as in Docker's swarm, for users and for programs that inspect their own container.
func TestContainerOfTask(t *testing.T) {
	l := &fakeNode{
		status: control.Status{State: swarm.LocalNodeStateActive, NodeID: testWorker},
		assignments: state.Assignments{
			Tasks: map[string]state.AssignedTask{taskID: {
				Task: state.Task{ID: taskID, ServiceID: "s", Networks: []state.Attachment{
					{
						NetworkID: "n1",
						Aliases:   []string{"www"},
						Addresses: []netip.Prefix{
							netip.MustParsePrefix("10.0.1.5/24"),
							netip.MustParsePrefix("fd00::5/64"),
						},
					},
				}},
				Spec: swarm.TaskSpec{ContainerSpec: &swarm.ContainerSpec{
					Sysctls: map[string]string{
						"net.core.somaxconn": "99",
					},
					Mounts: []mount.Mount{{Type: mount.TypeVolume, Target: "/var/lib/data"}},
					Secrets: []*swarm.SecretReference{
						{SecretID: "k", File: &swarm.SecretReferenceFileTarget{Name: "key"}},
					},
				}},
				EndpointSpec: &swarm.EndpointSpec{
					Ports: []swarm.PortConfig{
						{TargetPort: 80, PublishedPort: 8088, PublishMode: swarm.PortConfigPublishModeHost},
					},
				},
			}},
			Networks: map[string]state.AssignedNetwork{
				"n1": {
					ID:       "n1",
					Name:     "shop",
					Gateways: []netip.Addr{netip.MustParseAddr("10.0.1.1"), netip.MustParseAddr("fd00::1")},
				},
			},
		},
	}
	usage := func(pid int) (*container.StatsResponse, error) {
		return &container.StatsResponse{PidsStats: container.PidsStats{Current: uint64(pid)}}, nil
	}
	_, c := start(t, Config{Node: l, Engine: startEngine(t, taskEngine(t)), Usage: usage,
		Member: memberWith(Member{Dialer: taskDialer{}})})

	seen, err := c.ContainerInspect(t.Context(), taskID[:hostnameLen]) // its host name
	if err != nil {
		t.Fatal(err)
	}
	shop := seen.NetworkSettings.Networks["shop"]
	if seen.ID != taskContainer || shop == nil || shop.IPAddress != "10.0.1.5" || shop.Gateway != "10.0.1.1" ||
		shop.GlobalIPv6Address != "fd00::5" || shop.Aliases[0] != "www" {
		t.Errorf("networks: %+v", seen.NetworkSettings)
	}
	if p := seen.NetworkSettings.Ports; len(p) != 2 || p["80/tcp"][0].HostPort != "8088" || p["9000/tcp"] != nil {
		t.Errorf("ports: %v", p)
	}
	if h := seen.HostConfig; h.NetworkMode != "default" || len(h.Sysctls) != 2 || len(h.Mounts) != 1 ||
		len(h.Binds) != 1 || len(seen.Mounts) != 1 {
		t.Errorf("host: %+v, mounts %v", h, seen.Mounts)
	}

	for filter, want := range map[string]string{
		"": "ended own task", "is-task=true": "task", "is-task=false": "ended own", "network=shop": "task",
		"network=n1": "task", "network=bridge": "ended own",
		"publish=8088": "task", "publish=81/tcp": "own", "expose=80-90/tcp": "own task", "expose=9000": "task",
		"publish=80": "",
	} {
		f := filters.NewArgs()
		if k, v, ok := strings.Cut(filter, "="); ok {
			f.Add(k, v)
		}
		list, err := c.ContainerList(t.Context(), container.ListOptions{All: true, Filters: f})
		if err != nil {
			t.Fatalf("%s: %v", filter, err)
		}
		var ids []string
		for _, c := range list {
			if c.ID == taskContainer {
				c.ID = "task"
				if c.NetworkSettings.Networks["shop"].IPAddress != "10.0.1.5" || c.Ports[0].PublicPort != 8088 ||
					len(c.Mounts) != 1 || c.HostConfig.NetworkMode != "default" {
					t.Errorf("in the list: %+v", c)
				}
			}
			ids = append(ids, c.ID)
		}
		if got := sorted(ids); got != want {
			t.Errorf("%q: %q, want %q", filter, got, want)
		}
	}

	once, err := c.ContainerStatsOneShot(t.Context(), taskContainer)
	if err != nil {
		t.Fatal(err)
	}
	defer once.Body.Close()
	var sample container.StatsResponse
	if err := json.NewDecoder(once.Body).Decode(&sample); err != nil || sample.ID != taskContainer ||
		sample.PidsStats.Current != 7 {
		t.Errorf("stats: %+v, %v", sample, err)
	}
}
