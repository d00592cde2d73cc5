package executor

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"path"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/api/types/system"
	"github.com/docker/docker/client"

	"github.com/meshswarm/meshswarm/netstack/sandbox"
	"github.com/meshswarm/meshswarm/state"
)

func TestCheckLimits(t *testing.T) {
	limits := &swarm.ResourceRequirements{Limits: &swarm.Limit{MemoryBytes: 1 << 20, NanoCPUs: 1e9, Pids: 5}}
	rootless := system.Info{CgroupVersion: "1", CgroupDriver: "none"}
	err := checkLimits(limits, rootless)
	if err == nil ||
		!strings.Contains(err.Error(), "cannot limit memory and CPU and process (cgroup v1, driver none)") {
		t.Errorf("rootless on cgroup v1: %v", err)
	}
	if err := checkLimits(limits, system.Info{MemoryLimit: true, CPUCfsQuota: true, PidsLimit: true}); err != nil {
		t.Errorf("with all limits: %v", err)
	}
	if err := checkLimits(nil, rootless); err != nil {
		t.Errorf("without limits: %v", err)
	}
	reserved := &swarm.ResourceRequirements{Reservations: &swarm.Resources{MemoryBytes: 1}}
	if err := checkLimits(reserved, rootless); err != nil {
		t.Errorf("reservations are the scheduler's: %v", err)
	}
}

// The built-in engine tells a hook from the service's own tasks by this label.
func TestHookLabel(t *testing.T) {
	for hook, want := range map[bool]string{false: "", true: state.PreStartName} {
		c := assemble(Config{}).controller(state.AssignedTask{})
		c.task.Task.Hook = hook
		c.task.Spec.ContainerSpec = &swarm.ContainerSpec{}
		if got := c.labels(&swarm.ContainerSpec{})[state.LabelHook]; got != want {
			t.Errorf("hook %t: %q, want %q", hook, got, want)
		}
	}
}

// A container gets the swap settings that its engine can apply.
func TestSwap(t *testing.T) {
	for _, tt := range []struct {
		info       system.Info
		swap, want string
	}{
		{system.Info{MemoryLimit: true, SwapLimit: true, CgroupVersion: "1"}, "1k", "1124 true []"},
		{system.Info{MemoryLimit: true, SwapLimit: true, CgroupVersion: "2"}, "0", "100 false [its swappiness]"},
		{system.Info{MemoryLimit: true, CgroupVersion: "1"}, "0", "0 true [its swap limit]"},
		{system.Info{MemoryLimit: true, ID: BuiltinID, DefaultRuntime: "native"}, "-1", "-1 false [its swappiness]"},
	} {
		c := assemble(Config{}).controller(state.AssignedTask{})
		c.task.Spec.Resources = &swarm.ResourceRequirements{Limits: &swarm.Limit{MemoryBytes: 100}}
		c.task.Spec.ContainerSpec = &swarm.ContainerSpec{
			Labels: map[string]string{state.LabelSwap: tt.swap, state.LabelSwappiness: "0"},
		}
		spec, ignored := c.engine.effectiveSpec(&c.task, Engine{Info: tt.info})
		r := c.resources(spec.ContainerSpec)
		if got := fmt.Sprint(r.MemorySwap, r.MemorySwappiness != nil, ignored); got != tt.want {
			t.Errorf("got %s, want %s", got, tt.want)
		}
	}
}

// A node reports what it cannot apply only if its machine can swap.
func TestSwapInDescription(t *testing.T) {
	defer func(was func() bool) { hasSwap = was }(hasSwap)
	api, err := client.NewClientWithOpts(client.WithHost("unix://" + t.TempDir() + "/none"))
	if err != nil {
		t.Fatal(err)
	}
	e := assemble(Config{Client: api})
	for _, swaps := range []bool{false, true} {
		hasSwap = func() bool { return swaps }
		got := e.engine.plugins(t.Context(), system.Info{})
		if slices.Contains(got, state.NoLimit(state.LimitSwap)) != swaps {
			t.Errorf("with swap space: %t; it reports %v", swaps, got)
		}
	}
}

// TestEngineUpgradedUnderTheNode: tasks get the options of the engine that has come back, and hooks reach it.
func TestEngineUpgradedUnderTheNode(t *testing.T) {
	var upgraded atomic.Bool
	started := make(chan string, 1)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Api-Version", map[bool]string{false: "1.41", true: "1.55"}[upgraded.Load()])
		switch path.Base(r.URL.Path) {
		case "events":
			if upgraded.Swap(true) {
				_ = http.NewResponseController(w).Flush()
				<-r.Context().Done()
			}
		case "start":
			started <- r.URL.Path
		case "_ping":
		default:
			fmt.Fprint(w, `{"Id":"x"}`)
		}
	}))
	defer server.Close()
	t.Setenv(client.EnvOverrideAPIVersion, "")
	api, err := client.NewClientWithOpts(client.WithHost("tcp://"+server.Listener.Addr().String()),
		client.WithAPIVersionNegotiation())
	if err != nil {
		t.Fatal(err)
	}
	defer api.Close()
	e := assemble(Config{Client: api})
	ctx, cancel := context.WithCancel(t.Context())
	var run sync.WaitGroup
	defer run.Wait()
	defer cancel()
	api.NegotiateAPIVersion(ctx)
	run.Go(func() { _ = e.Run(ctx) })
	spec := &swarm.ContainerSpec{Healthcheck: &container.HealthConfig{StartInterval: time.Second}}
	c := e.controller(state.AssignedTask{})
	deadline := time.Now().Add(time.Minute)
	for c.checkGaps(spec, Engine{}) != nil {
		if time.Now().After(deadline) {
			t.Fatal(c.checkGaps(spec, Engine{}))
		}
		time.Sleep(10 * time.Millisecond)
	}
	err = e.containers.runProcess(ctx, "c", container.ExecOptions{}, quoteStderr)
	if len(started) == 0 || <-started != "/v1.51/exec/x/start" {
		t.Errorf("the process was not started in API 1.51: %v", err)
	}
}

func TestCheckSpec(t *testing.T) {
	for _, c := range []struct {
		name   string
		change func(*swarm.TaskSpec)
		want   string
	}{
		{"good", func(*swarm.TaskSpec) {}, ""},
		{"plugin", func(s *swarm.TaskSpec) { s.Runtime = swarm.RuntimePlugin }, "only services that run containers"},
		{"no image", func(s *swarm.TaskSpec) { s.ContainerSpec.Image = "" }, "names no image"},
		{"unknown runtime", func(s *swarm.TaskSpec) {
			s.ContainerSpec.Labels = map[string]string{state.LabelRuntime: "kata"}
		}, `meshswarm.runtime="kata"`},
		{"hyperv", func(s *swarm.TaskSpec) { s.ContainerSpec.Isolation = "hyperv" }, "Windows"},
	} {
		t.Run(c.name, func(t *testing.T) {
			spec := swarm.TaskSpec{ContainerSpec: &swarm.ContainerSpec{Image: "web"}}
			c.change(&spec)
			err := checkSpec(state.AssignedTask{Spec: spec})
			if (err == nil) != (c.want == "") || (err != nil && !strings.Contains(err.Error(), c.want)) {
				t.Errorf("got %v, want %q", err, c.want)
			}
		})
	}
}

// A task that asks for gVisor gets it, or does not run.
func TestCheckRuntime(t *testing.T) {
	runsc := map[string]system.RuntimeWithStatus{"runsc": {}}
	wants := &swarm.ContainerSpec{Labels: map[string]string{state.LabelRuntime: state.GVisor}}
	for name, c := range map[string]struct {
		info system.Info
		ok   bool
	}{
		"built in":                {system.Info{ID: BuiltinID, Runtimes: runsc}, true},
		"built in without gVisor": {system.Info{ID: BuiltinID}, false},
		"Docker with a runsc":     {system.Info{Runtimes: runsc}, false},
	} {
		if err := checkRuntime(&swarm.TaskSpec{ContainerSpec: wants}, Engine{Info: c.info}); (err == nil) != c.ok {
			t.Errorf("%s: %v", name, err)
		}
		if err := checkRuntime(&swarm.TaskSpec{}, Engine{Info: c.info}); err != nil {
			t.Errorf("%s, without the label: %v", name, err)
		}
	}
}

// Rootless Docker's host network is a separate namespace.
func TestOwnNetworkOfRootlessEngine(t *testing.T) {
	rootless := Engine{SecurityOptions: []string{"name=seccomp,profile=builtin", "name=rootless"}}
	builtin, podman := rootless, rootless
	builtin.ID, podman.Podman = BuiltinID, true
	ports := &swarm.EndpointSpec{Ports: []swarm.PortConfig{{TargetPort: 80, PublishedPort: 80}}}
	for _, c := range []struct {
		own   string
		ports *swarm.EndpointSpec
		info  Engine
		fails bool
	}{
		{"host", ports, rootless, true},
		{"host", ports, Engine{}, false},
		{"host", ports, builtin, false},
		{"host", ports, podman, false},
		{"host", nil, rootless, false},
		{"bridge", ports, rootless, false},
		{"", ports, rootless, false},
	} {
		if err := checkOwnNetwork(c.own, c.ports, c.info); (err != nil) != c.fails {
			t.Errorf("%+v: %v", c, err)
		}
	}
}

func TestGenericEnv(t *testing.T) {
	named := func(kind, value string) swarm.GenericResource {
		return swarm.GenericResource{NamedResourceSpec: &swarm.NamedGenericResource{Kind: kind, Value: value}}
	}
	got := genericEnv([]swarm.GenericResource{
		named("GPU", "UUID2"),
		{DiscreteResourceSpec: &swarm.DiscreteGenericResource{Kind: "ssd", Value: 3}},
		named("GPU", "UUID1"),
	})
	if want := []string{"DOCKER_RESOURCE_GPU=UUID2,UUID1", "DOCKER_RESOURCE_SSD=3"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

// The name and the templates of a global service's task use the node.
func TestGlobalTask(t *testing.T) {
	at := state.AssignedTask{
		Task: state.Task{ID: "task1", ServiceID: "service1", ServiceName: "web", NodeID: "node1"},
		Spec: swarm.TaskSpec{
			ContainerSpec: &swarm.ContainerSpec{Image: "web", Hostname: "{{.Service.Name}}-{{.Task.Slot}}"},
		},
	}
	e := assemble(Config{NodeID: "node1", Hostname: "host1"})
	e.engine.setInfo(&Engine{OSType: "linux", Architecture: "x86_64"})
	made, err := e.Controller(at)
	if err != nil {
		t.Fatal(err)
	}
	c := made.(*controller)
	spec, err := c.expand(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	if c.name != "web.node1.task1" || spec.Hostname != "web-node1" ||
		c.labels(spec)["com.docker.swarm.task.name"] != "web.node1.task1" {
		t.Errorf("name %s, hostname %s, labels %v", c.name, spec.Hostname, c.labels(spec))
	}
}

func TestSecurityOptions(t *testing.T) {
	got := securityOptions(&swarm.Privileges{
		NoNewPrivileges: true,
		SELinuxContext:  &swarm.SELinuxContext{Level: "s0", Type: "t"},
		Seccomp:         &swarm.SeccompOpts{Mode: swarm.SeccompModeCustom, Profile: []byte("{}")},
		AppArmor:        &swarm.AppArmorOpts{Mode: swarm.AppArmorModeDisabled},
	})
	want := []string{"label=level:s0", "label=type:t", "seccomp={}", "apparmor=unconfined", "no-new-privileges=true"}
	if !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestGraceOf(t *testing.T) {
	second, half, none := time.Second, 500*time.Millisecond, time.Duration(0)
	for want, given := range map[int][]*time.Duration{10: {nil}, 1: {&second, &half}, 0: {&none}} {
		for _, g := range given {
			if got := graceOf(&swarm.ContainerSpec{StopGracePeriod: g}); got != want {
				t.Errorf("%v: %d s, not %d", g, got, want)
			}
		}
	}
}

// The built-in engine is not asked for options that it lacks, and that stored services may have.
func TestIgnoredOptions(t *testing.T) {
	var last container.CreateRequest
	api := podmanAPI(t, map[string]http.HandlerFunc{
		"POST containers/create": func(w http.ResponseWriter, r *http.Request) {
			last = container.CreateRequest{}
			_ = json.NewDecoder(r.Body).Decode(&last)
			fmt.Fprint(w, `{"Id":"c"}`)
		},
		"GET images/": func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, "{}") },
		"POST containers/c/start": func(w http.ResponseWriter, _ *http.Request) {
			if last.HostConfig.Sysctls["net.gone"] != "" {
				http.Error(w, "set the sysctl net.gone: no such file or directory", http.StatusBadRequest)
			}
		},
	})
	e := assemble(Config{Client: api, Hostname: "node"})
	info := Engine{ID: BuiltinID, DefaultRuntime: gVisorRuntime}
	e.engine.setInfo(&info)
	c := e.controller(state.AssignedTask{})
	c.image.name = "image"
	c.task.Task.LogDriver = &swarm.Driver{Options: map[string]string{"max-size": "1m", "path": "p"}}
	c.task.Spec.ContainerSpec = &swarm.ContainerSpec{
		Sysctls: map[string]string{"kernel.shmmax": "1", "net.gone": "1", "net.core.somaxconn": "1"},
	}
	err := c.sandbox.run(t.Context(), "image", c.task.Spec.ContainerSpec, sandbox.Spec{}, false)
	if err != nil || last.HostConfig.Sysctls["net.core.somaxconn"] == "" ||
		!slices.Contains(e.engine.builtinPlugins(info), state.NoSysctl("net.gone")) {
		t.Fatalf("sandbox: %v, with %v; the node reports %v", err, last.HostConfig.Sysctls, e.engine.noSysctls)
	}
	c.task.Spec.Networks = []swarm.NetworkAttachmentConfig{{Target: "host"}}
	spec, err := c.expand(t.Context())
	if err == nil {
		err = c.create(t.Context(), spec)
	}
	if h := last.HostConfig; err != nil || fmt.Sprint(h.Sysctls, h.LogConfig.Config) != "map[] map[max-size:1m]" {
		t.Errorf("container: %v, with %v and %v", err, h.Sysctls, h.LogConfig)
	}
}
