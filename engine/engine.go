package engine

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"time"

	"github.com/docker/docker/client"
	"golang.org/x/sync/errgroup"

	"github.com/meshswarm/meshswarm/engine/build"
	"github.com/meshswarm/meshswarm/engine/imagestore"
	"github.com/meshswarm/meshswarm/internal/ctxhttp"
	"github.com/meshswarm/meshswarm/netstack/firewall"
	"github.com/meshswarm/meshswarm/netstack/sandbox"
)

// Config is what an Engine needs.
type Config struct {
	// Dir holds everything that the engine stores. Its path must be short enough for sockets in it.
	Dir string
	// Runtime is NativeRuntime, or the program of an OCI runtime (crun, runc). Empty: gVisor.
	Runtime string
	// SandboxRepository is the repository name of this binary's own images (agent/worker/executor). Their containers
	// run the binary directly, without an OCI runtime.
	SandboxRepository string
	Version           string
	Logger            *slog.Logger
	// Egress connects the sandbox of a build's step to what is outside of the swarm, until ctx ends. Without it, steps
	// have no network.
	Egress func(ctx context.Context, h *sandbox.Handover, filter *firewall.Filter, log *slog.Logger) error
	// Firewall returns the node's present firewall, for builds. It must be set together with Egress.
	Firewall func() *firewall.Firewall
	// Outer is set if this engine only builds for stacks, and another engine runs the node's tasks. Named base images
	// come from that engine, and built images are loaded into it.
	Outer client.ImageAPIClient
}

// Engine runs containers. It embeds its parts to expose their exported methods, because Docker's routers take a single
// backend.
type Engine struct {
	*runtimes
	*registrySettings
	*eventLog
	*creator
	*lifecycle
	*execs
	*console
	*containerFiles
	*inspector

	cfg     Config
	log     *slog.Logger
	table   *containerTable
	images  *imageStore
	volumes *volumes
	builder *build.Builder
	damage  []damage
	// listening is closed when the socket accepts connections.
	listening chan struct{}
}

// SocketPath returns where an engine with this directory listens.
func SocketPath(dir string) string { return filepath.Join(dir, "engine.sock") }

// New opens the engine's directory. Nothing runs yet; containers of an earlier engine keep running.
func New(cfg Config) (*Engine, error) {
	if cfg.Dir == "" || cfg.Logger == nil {
		return nil, errors.New("engine: the configuration is not complete")
	}
	dir, log := engineDir(cfg.Dir), cfg.Logger.With("component", "engine")
	rt := &runtimes{dir: dir, configured: cfg.Runtime}
	e := &Engine{cfg: cfg, log: log, runtimes: rt, eventLog: newEventLog(), listening: make(chan struct{})}
	e.table = &containerTable{runtimes: rt, events: e.eventLog, log: log, all: map[string]*ctr{}}
	var err error
	if rt.format, err = readFormat(cfg.Dir, log); err != nil {
		return nil, err
	}
	for _, name := range []string{"c", "run"} {
		if err := os.MkdirAll(dir.path(name), 0o700); err != nil {
			return nil, err
		}
	}
	if err := rt.find(); err != nil {
		return nil, err
	}
	if e.images, err = openImages(rt, cfg.SandboxRepository, log); err != nil {
		return nil, err
	}
	if err := e.table.load(e.images); err != nil {
		return nil, err
	}
	if e.volumes, err = openVolumes(dir.path(volumesDir), rt.hasRange(), e.table.volumeUsers(), log); err != nil {
		return nil, err
	}
	e.damage = findDamage(dir, log)
	e.assemble()
	e.images.steps().OnShortage(e.builder.Shrink)
	return e, rt.removeOld(e.table.all)
}

// assemble makes the parts that work with what New has opened.
func (e *Engine) assemble() {
	table, rt, store, log := e.table, e.runtimes, e.images, e.log
	launcher := &launcher{table: table, runtimes: rt, ids: rt.ids, images: store, volumes: e.volumes, log: log}
	e.registrySettings = &registrySettings{log: log}
	e.creator = &creator{table: table, runtimes: rt, images: store, volumes: e.volumes, launcher: launcher}
	e.execs = &execs{table: table, launcher: launcher, all: map[string]*execution{}}
	e.lifecycle = &lifecycle{
		table: table, runtimes: rt, volumes: e.volumes, launcher: launcher, log: log,
		health: newHealthChecker(table, e.execs),
	}
	e.console = &console{table: table}
	e.containerFiles = &containerFiles{table: table, runtimes: rt, images: store, launcher: launcher}
	e.inspector = &inspector{table: table, runtimes: rt, images: store}
	runner := &runner{
		runtimes: rt, images: store, launcher: launcher, files: e.containerFiles, egress: e.cfg.Egress, log: log,
	}
	builds := build.Config{
		Images: store.steps(), Runner: runner, PullOptions: e.registrySettings.pullOptions, Dir: e.cfg.Dir, Logger: log,
		Outer: e.cfg.Outer, Firewall: e.cfg.Firewall,
	}
	e.builder = build.New(builds)
}

// ShrinkCache frees so many bytes of the build cache if it can, and returns how many it has freed. It keeps the steps
// of the engine's images, and does nothing while a build runs.
func (e *Engine) ShrinkCache(bytes int64) int64 { return e.builder.Shrink(bytes) }

// volumesDir has a directory for each volume.
const volumesDir = "volumes"

// engineDir is Config.Dir.
type engineDir string

func (d engineDir) path(elem ...string) string {
	return filepath.Join(append([]string{string(d)}, elem...)...)
}

// Listening is closed when the socket accepts connections.
func (e *Engine) Listening() <-chan struct{} { return e.listening }

// Run serves the socket and follows the containers until ctx ends. They keep running after that.
func (e *Engine) Run(ctx context.Context) error {
	e.lifecycle.launcher.appArmor.load(ctx, e.log)
	path := SocketPath(e.cfg.Dir)
	if err := os.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	ln, err := net.Listen("unix", path)
	if err != nil {
		return fmt.Errorf("open the engine's socket: %w", err)
	}
	if err := os.Chmod(path, 0o600); err != nil {
		return errors.Join(err, ln.Close())
	}
	close(e.listening)
	srv := &http.Server{Handler: e.handler(), ReadHeaderTimeout: 30 * time.Second}
	g, ctx := errgroup.WithContext(ctx)
	e.lifecycle.follow(ctx, g)
	g.Go(func() error { return ctxhttp.Serve(ctx, srv, ln) })
	g.Go(func() error { return (&memoryGuard{table: e.table, log: e.log}).run(ctx) })
	g.Go(func() error { return e.builder.Run(ctx) })
	g.Go(func() error { return imagestore.RunChecks(ctx, e.images.Store) })
	return errors.Join(g.Wait(), e.images.Close())
}
