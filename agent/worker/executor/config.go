package executor

import (
	"cmp"
	"context"
	"log/slog"
	"net/netip"
	"path/filepath"
	"time"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/client"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/meshswarm/meshswarm/agent/worker/directories"
	"github.com/meshswarm/meshswarm/netstack/sandbox"
	"github.com/meshswarm/meshswarm/state"
)

const defaultMTU = 1420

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
	// Renamed returns the node's current name, for templates. Optional: the default returns Hostname.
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
	// Pulling is called before a pull. The function that it returns is called with the image's ID after a successful
	// pull (imagecopy.Exchange.Fetching). Optional.
	Pulling func(ctx context.Context, name string) (arrived func(id string))
	// Answered is told whether the engine answers: with nil, or with the error. It must not block. Optional.
	Answered func(err error)
	// BeforeRemoval is called before a task's container is removed. If it fails, the container stays. Optional.
	BeforeRemoval func(context.Context, container.Summary) error
	// VolumesChanged is called when the result of DataVolumes may have changed. It must not block. Optional.
	VolumesChanged func()
	// Directories records the paths of the machine that tasks write to. The default has its file in Dir.
	Directories *directories.Record
	// AwaitPaths is called before a task's sandbox is created, and may keep that from happening. Optional.
	AwaitPaths func(context.Context, state.AssignedTask) error
	// Admit is called before a task's volumes are created, and may keep that from happening. Optional.
	Admit func(context.Context, state.AssignedTask) error
	// Removing is called before a volume is removed on request, and done when that has ended. Optional.
	Removing func(name string) (done func())
	// Incomplete returns the names of volumes that are being filled. They are not listed, and tasks wait for them.
	// Optional.
	Incomplete func() []string
	Logger     *slog.Logger
	Registry   prometheus.Registerer
}

// withDefaults returns the configuration with its optional values set.
func (cfg Config) withDefaults() Config {
	if cfg.AwaitPaths == nil {
		cfg.AwaitPaths = func(context.Context, state.AssignedTask) error { return nil }
	}
	if cfg.Admit == nil {
		cfg.Admit = func(context.Context, state.AssignedTask) error { return nil }
	}
	if cfg.Directories == nil {
		file := filepath.Join(cfg.Dir, directories.File)
		cfg.Directories = directories.New(directories.Config{File: file, Logger: cmp.Or(cfg.Logger, slog.Default())})
	}
	if cfg.Removing == nil {
		cfg.Removing = func(string) func() { return func() {} }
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
	return cfg
}
