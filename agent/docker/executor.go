package docker

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/filters"
	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/client"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/meshswarm/meshswarm/agent/internal/volume/seed"
	"github.com/meshswarm/meshswarm/agent/sandbox"
	"github.com/meshswarm/meshswarm/agent/task"
	"github.com/meshswarm/meshswarm/raft/state"
)

const (
	callTimeout = 30 * time.Second
	defaultMTU  = 1420
	sandboxDir  = "sandboxes"
)

// Network connects tasks with each other and with the outside.
type Network interface {
	// Attach connects the sandbox's devices and DNS sockets. It owns the files from then on, even after an error. It
	// replaces an earlier attachment of the task.
	Attach(ctx context.Context, t state.AssignedTask, h *sandbox.Handover) error
	// Detach disconnects a task, if it is attached.
	Detach(taskID string)
}

// Config is what an Executor needs.
type Config struct {
	// Client is the engine's client. It must negotiate its version.
	Client                    *client.Client
	NodeID, SwarmID, Hostname string
	// Renamed returns the node's name at present, for templates. Optional: without it, that is Hostname.
	Renamed func() string
	// RuntimeWhy is state.Runtime.Why, for the built-in engine.
	RuntimeWhy string
	// Dir is the node's data directory. A sandbox and the node share the directory Dir/sandboxes/TASKID.
	Dir string
	// Binary is the node's own static executable, which becomes the sandbox image. Default: /proc/self/exe.
	Binary string
	// Networks finds a network of the assignment by its ID.
	Networks func(id string) (state.AssignedNetwork, bool)
	// MTU is for devices in networks without an MTU of their own. Default: 1420.
	MTU     int
	Network Network
	// PublishAddr is where the engine opens the ports of tasks in its own networks. Zero: on all addresses.
	PublishAddr netip.Addr
	// HostAddr is the address by which others know this machine. It need not be an address of this machine.
	HostAddr netip.Addr
	// Kind is for all devices. Empty: TUN if it works, otherwise packet sockets. With KindPacket, sandboxes do not get
	// /dev/net/tun.
	Kind sandbox.Kind
	// SandboxTimeout is how long a running sandbox may be silent before its task fails. Default: 30 s.
	SandboxTimeout time.Duration
	// Content fetches the data of secrets and configs. Optional: without it, tasks that have some are rejected.
	Content Content
	// ClusterVolumes mounts cluster volumes. Optional: without it, tasks that have some are rejected.
	ClusterVolumes ClusterVolumes
	// Images copies images from other nodes. Optional: without it, images are only pulled.
	Images Images
	// Pulling is called before a pull, and its result with the image's ID after it (image.Exchange.Fetching). Optional.
	Pulling func(ctx context.Context, name string) (arrived func(id string))
	// Answered gets the result of calls to the engine: nil, or why it does not answer. It must not block. Optional.
	Answered func(err error)
	// BeforeRemoval is called before a task's container is removed, which stays after an error. Optional.
	BeforeRemoval func(context.Context, container.Summary) error
	// VolumesChanged is called when the result of DataVolumes may have changed. It must not block. Optional.
	VolumesChanged func()
	// Incomplete returns the names of volumes that are being filled. They are not listed, and tasks wait for them.
	// Optional.
	Incomplete func() []string
	Logger     *slog.Logger
	Registry   prometheus.Registerer
}

// Executor runs tasks on one engine.
type Executor struct {
	cfg   Config
	api   *client.Client
	log   *slog.Logger
	image sandboxImage
	// secretEnv is the program that sets secrets as variables.
	secretEnv secretEnvBinary
	pulls     *prometheus.CounterVec
	// renegotiated is the result of versioned after the engine was away.
	renegotiated atomic.Pointer[client.Client]
	// disconnects: see Disconnect.
	disconnects atomic.Bool
	// noLogLimit: the engine's own configuration does not limit logs.
	noLogLimit atomic.Bool

	mu        sync.Mutex
	watchers  map[string]map[chan struct{}]struct{} // by task ID
	fetches   map[wantedImage]*fetch                // images that are being fetched
	info      *Engine                               // nil before the first request, and after the engine was away
	noSysctls []string                              // see noteMissingSysctl

	directories directories
	sizes       sizeCache
	// hiddenSources has a hiddenSource for each path that only the engine may look at.
	hiddenSources sync.Map
	// seeds has the records of volumes that started with files, and copies guards them.
	seeds  seed.Store
	copies *copyGuard
	// imagePaths has a pathSummary for paths, after their images' IDs.
	imagePaths sync.Map
	// preparing is held while the directories of project volumes are created.
	preparing sync.Mutex

	adopted sync.Map // the times of creation of other nodes' volumes that count as this one's, by name
	// removedDevices has the pairs of task and network of RemoveDevice, which a controller's task still lists.
	removedDevices sync.Map
}

var _ task.Executor = (*Executor)(nil)

// New checks the configuration.
func New(cfg Config) (*Executor, error) {
	switch {
	case cfg.Client == nil:
		return nil, errors.New("docker executor: no client")
	case cfg.NodeID == "" || cfg.SwarmID == "":
		return nil, errors.New("docker executor: no node or swarm ID")
	case cfg.Dir == "" || !filepath.IsAbs(cfg.Dir):
		return nil, errors.New("docker executor: the data directory must be an absolute path")
	case cfg.Network == nil || cfg.Networks == nil:
		return nil, errors.New("docker executor: no network")
	}
	cfg.MTU = cmp.Or(cfg.MTU, defaultMTU)
	cfg.SandboxTimeout = cmp.Or(cfg.SandboxTimeout, defaultSandboxTimeout)
	cfg.Binary = cmp.Or(cfg.Binary, "/proc/self/exe")
	if cfg.ClusterVolumes == nil {
		cfg.ClusterVolumes = noClusterVolumes{}
	}
	if cfg.Renamed == nil {
		cfg.Renamed = func() string { return cfg.Hostname }
	}
	if cfg.Answered == nil {
		cfg.Answered = func(error) {}
	}
	cfg.Logger = cmp.Or(cfg.Logger, slog.New(slog.DiscardHandler))
	e := &Executor{
		cfg: cfg, api: cfg.Client, log: cfg.Logger.With("component", "docker"),
		image:       sandboxImage{path: cfg.Binary},
		directories: directories{file: filepath.Join(cfg.Dir, directoriesFile), log: cfg.Logger},
		seeds:       seed.Store{Dir: filepath.Join(cfg.Dir, seedsDir), Logger: cfg.Logger},
		copies:      newCopyGuard(),
		watchers:    map[string]map[chan struct{}]struct{}{},
		fetches:     map[wantedImage]*fetch{},
		pulls: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "meshswarm_docker_pulls_total", Help: "Images pulled, by result.",
		}, []string{"result"}),
	}
	if cfg.Registry != nil {
		if err := cfg.Registry.Register(e.pulls); err != nil {
			return nil, err
		}
	}
	return e, nil
}

// Controller implements task.Executor.
func (e *Executor) Controller(t state.AssignedTask) (task.Controller, error) {
	if t.Task.Single() {
		return e.attachment(t)
	}
	if err := checkSpec(t); err != nil {
		return nil, err
	}
	log := e.log.With("task", t.Task.ID, "service", t.Task.ServiceName, "slot", t.Task.Slot)
	c := &controller{e: e, id: t.Task.ID, task: t, name: t.Task.Name(), log: log}
	c.sandbox = taskSandbox{e: e, id: c.id, name: sandboxName(c.id), task: &c.task, log: log}
	return c, nil
}

// Describe implements task.Executor.
func (e *Executor) Describe(ctx context.Context) (swarm.NodeDescription, error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	var info Engine
	// Podman's description costs a second of processor time, and stays the same.
	if known := e.cachedInfo(); known != nil && known.Podman {
		info = *known
	} else if fresh, err := e.fetchInfo(ctx); err != nil {
		return swarm.NodeDescription{}, err
	} else {
		info = fresh
	}
	d := swarm.NodeDescription{
		Hostname:  cmp.Or(e.cfg.Hostname, info.Name),
		Platform:  swarm.Platform{Architecture: info.Architecture, OS: info.OSType},
		Resources: swarm.Resources{NanoCPUs: int64(info.NCPU) * 1e9, MemoryBytes: info.MemTotal},
		Engine:    swarm.EngineDescription{EngineVersion: info.ServerVersion, Labels: map[string]string{}},
	}
	for _, l := range info.Labels {
		k, v, _ := strings.Cut(l, "=")
		d.Engine.Labels[k] = v
	}
	d.Resources.GenericResources = info.GenericResources
	d.Engine.Plugins = append(e.plugins(ctx, info.Info), e.builtinPlugins(info)...)
	d.CSIInfo = e.cfg.ClusterVolumes.Describe(ctx)
	return d, nil
}

// Labels are for containers that are not a task's, but have an attachment: they say whose it is.
func Labels(swarmID, nodeID string) map[string]string {
	return map[string]string{state.LabelSwarm: swarmID, state.LabelNode: nodeID}
}

// Leftovers implements task.Executor.
func (e *Executor) Leftovers(ctx context.Context) ([]string, error) {
	list, err := e.list(ctx, "")
	if err != nil {
		return nil, err
	}
	found := map[string]bool{}
	for _, c := range list {
		found[c.Labels[state.LabelTask]] = true
	}
	for _, id := range e.cfg.ClusterVolumes.Tasks() {
		found[id] = true
	}
	entries, err := os.ReadDir(filepath.Join(e.cfg.Dir, sandboxDir))
	if err != nil && !os.IsNotExist(err) {
		return nil, err
	}
	for _, entry := range entries {
		found[entry.Name()] = true
	}
	return slices.Sorted(maps.Keys(found)), nil
}

// Remove implements task.Executor.
func (e *Executor) Remove(ctx context.Context, taskID string) error {
	e.cfg.Network.Detach(taskID)
	list, err := e.list(ctx, taskID)
	if err != nil {
		return err
	}
	// The task's container first, because it has joined the sandbox's namespace.
	slices.SortFunc(list, sandboxesLast)
	for _, c := range list {
		if err := e.rescueAdopted(ctx, c); err != nil {
			return err
		}
		if err := e.keepLog(ctx, c); err != nil {
			return err
		}
		if err := e.removeContainer(ctx, c.ID); err != nil {
			return err
		}
	}
	e.copies.release(taskID)
	if err := e.cfg.ClusterVolumes.TaskStopped(taskID); err != nil {
		return err
	}
	if err := e.removeContent(ctx, taskID); err != nil {
		return err
	}
	return e.removeDir(taskID)
}

// sandboxesLast sorts containers.
func sandboxesLast(a, b container.Summary) int {
	return cmp.Compare(a.Labels[state.LabelSandbox], b.Labels[state.LabelSandbox])
}

// list returns the containers of this node: those of one task, or with "" those of all tasks.
func (e *Executor) list(ctx context.Context, taskID string) ([]container.Summary, error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	f := e.mine()
	f.Add("label", state.LabelTask)
	if taskID != "" {
		f.Add("label", state.LabelTask+"="+taskID)
	}
	list, err := e.api.ContainerList(ctx, container.ListOptions{All: true, Filters: f})
	list = slices.DeleteFunc(list, func(c container.Summary) bool {
		return !e.owns(c.Labels, cmp.Or(taskID, c.Labels[state.LabelTask]))
	})
	return list, wrap("list containers", err)
}

// Publisher returns the name of the engine's running container that has a port of the host. It need not be this node's.
// The result is "" if there is none, or the engine does not report it.
func (e *Executor) Publisher(ctx context.Context, protocol string, port uint16) string {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	f := filters.NewArgs(filters.Arg("publish", fmt.Sprintf("%d/%s", port, protocol)))
	list, err := e.api.ContainerList(ctx, container.ListOptions{Filters: f})
	if err != nil || len(list) == 0 || len(list[0].Names) == 0 {
		return ""
	}
	return strings.TrimPrefix(list[0].Names[0], "/")
}

// mine is the filter for what this node owns.
func (e *Executor) mine() filters.Args {
	return filters.NewArgs(
		filters.Arg("label", state.LabelSwarm+"="+e.cfg.SwarmID),
		filters.Arg("label", state.LabelNode+"="+e.cfg.NodeID),
	)
}

// owns reports whether a container with these labels belongs to this node and the task.
func (e *Executor) owns(labels map[string]string, taskID string) bool {
	return labels[state.LabelSwarm] == e.cfg.SwarmID && labels[state.LabelNode] == e.cfg.NodeID &&
		labels[state.LabelTask] == taskID
}

func (e *Executor) dir(taskID string) string {
	return filepath.Join(e.cfg.Dir, sandboxDir, taskID)
}

func (e *Executor) setInfo(info *Engine) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.info = info
	if info == nil {
		e.noLogLimit.Store(false) // it may return with another configuration
	}
}

// cachedInfo returns the engine's last description; nil before the first request, and after the engine was away.
func (e *Executor) cachedInfo() *Engine {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.info
}

// engine returns the engine's description. It is requested once per connection.
func (e *Executor) engine(ctx context.Context) (Engine, error) {
	if known := e.cachedInfo(); known != nil {
		return *known, nil
	}
	return e.fetchInfo(ctx)
}

func (e *Executor) fetchInfo(ctx context.Context) (Engine, error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	info, err := InspectEngine(ctx, e.api)
	if err != nil {
		return Engine{}, wrap("ask the engine about itself", err)
	}
	e.setInfo(&info)
	return info, nil
}
