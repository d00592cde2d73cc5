package agent

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/client"

	"github.com/meshswarm/meshswarm/agent/node/config"
	"github.com/meshswarm/meshswarm/agent/node/datadir"
	"github.com/meshswarm/meshswarm/agent/node/dataplane"
	"github.com/meshswarm/meshswarm/agent/worker/executor"
	"github.com/meshswarm/meshswarm/engine"
	"github.com/meshswarm/meshswarm/netstack/firewall"
)

// maxEngineDir is the longest path of the engine's directory: the system allows 107 bytes for the path of a socket, and
// "/c/", a container's 12 characters, and "/shim.sock" come after it.
const maxEngineDir = 107 - 25

// builtin is the container engine in this process.
type builtin struct {
	engine  *engine.Engine
	runtime config.RuntimeChoice
	dataDir string
	// end stops the engine, but not its containers. ended receives the result of the engine's Run.
	end   context.CancelFunc
	ended chan error
}

// newBuiltin opens the built-in engine of a data directory. Nothing runs yet. ociRuntime is Flags.OCIRuntime.
func newBuiltin(
	dataDir, version, ociRuntime string, present func() *firewall.Firewall, log *slog.Logger,
) (*builtin, error) {
	if ociRuntime == config.RuntimeBuiltin {
		ociRuntime = ""
	}
	dir := filepath.Join(dataDir, datadir.Engine)
	if len(dir) > maxEngineDir {
		return nil, fmt.Errorf("the path of the built-in container engine's directory, %s, is %d bytes long, and may "+
			"have %d, because there are sockets in it: choose a shorter --data-dir", dir, len(dir), maxEngineDir)
	}
	e, err := engine.New(engine.Config{
		Dir:               dir,
		Runtime:           ociRuntime,
		SandboxRepository: executor.SandboxRepository,
		Version:           version,
		Logger:            log,
		Egress:            dataplane.ServeEgress,
		Firewall:          present,
	})
	if err != nil {
		return nil, fmt.Errorf("built-in container engine: %w", err)
	}
	return &builtin{engine: e, dataDir: dataDir, ended: make(chan error, 1)}, nil
}

// startError returns why the engine cannot start any container on this machine. It returns "" if it can, or if b is
// nil.
func (b *builtin) startError() string {
	if b != nil {
		if err := b.engine.Obstacle(); err != nil {
			return b.runtime.Explain(err, config.RuntimeCheck(b.dataDir)).String()
		}
	}
	return ""
}

// start runs the engine until stop, and returns when its socket accepts connections.
func (b *builtin) start() error {
	ctx, cancel := context.WithCancel(context.Background())
	b.end = cancel
	go func() {
		b.ended <- b.engine.Run(ctx)
		close(b.ended)
	}()
	select {
	case <-b.engine.Listening():
		return nil
	case err := <-b.ended:
		cancel()
		return fmt.Errorf("built-in container engine: %w", err)
	}
}

// watch returns nil when ctx ends, or an error if the engine stops first.
func (b *builtin) watch(ctx context.Context) error {
	select {
	case err := <-b.ended:
		return fmt.Errorf("the built-in container engine has ended: %w", err)
	case <-ctx.Done():
		return nil
	}
}

// stop ends the engine, and not its containers.
func (b *builtin) stop() error {
	b.end()
	return <-b.ended
}

// RemoveBuiltinEngine removes the built-in engine of a node that has stopped for good, with all its containers, volumes
// and images. It is no error if the node has no such engine. The caller makes sure that no node runs on dataDir.
func RemoveBuiltinEngine(ctx context.Context, dataDir string) error {
	if err := removeBuiltinContainers(ctx, dataDir); err != nil {
		return err
	}
	_, err := engine.Remove(filepath.Join(dataDir, datadir.Engine), true)
	_, builderErr := engine.Remove(filepath.Join(dataDir, datadir.Build), true)
	return errors.Join(err, builderErr)
}

func removeBuiltinContainers(ctx context.Context, dataDir string) error {
	if _, err := os.Stat(filepath.Join(dataDir, datadir.Engine)); err != nil {
		return nil
	}
	err := withBuiltin(dataDir, func(c *client.Client) error {
		all, err := c.ContainerList(ctx, container.ListOptions{All: true})
		for _, one := range all {
			gone := c.ContainerRemove(ctx, one.ID, container.RemoveOptions{Force: true})
			err = errors.Join(err, gone)
		}
		return err
	})
	if err != nil {
		return fmt.Errorf("remove the containers of the built-in engine: %w", err)
	}
	return nil
}

// withBuiltin starts the built-in engine of a stopped node, calls do with a client for it, and stops the engine again.
func withBuiltin(dataDir string, do func(c *client.Client) error) (err error) {
	b, err := newBuiltin(dataDir, "", "", nil, slog.New(slog.DiscardHandler))
	if err != nil {
		return err
	}
	if err := b.start(); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, b.stop()) }()
	c, err := config.EngineClient(config.BuiltinAddr(dataDir))
	if err != nil {
		return err
	}
	defer c.Close()
	return do(c)
}

// Engine is a container engine's description of itself.
type Engine = executor.Engine

// AskEngine asks an engine for its description.
func AskEngine(ctx context.Context, c *client.Client) (Engine, error) {
	return executor.InspectEngine(ctx, c)
}

// IsBuiltin reports whether an engine is the built-in one.
func IsBuiltin(e Engine) bool { return e.Builtin() }

// openBuiltin chooses the OCI runtime for this start, and opens the built-in engine with it. If the runtime changes,
// the containers of the previous runtime are stopped first. old is what the last start stored.
func (d *daemon) openBuiltin(old config.Stored) error {
	dataDir := d.cfg.DataDir
	c, changes, err := old.ChooseRuntime(dataDir, d.cfg.OCIRuntime, config.RuntimeCheck(dataDir))
	if err != nil {
		return err
	}
	if changes { // the leader and the user assume that all containers of a node use the same runtime
		d.cfg.Logger.Info("the runtime changes: containers stop, and tasks are replaced", "runtime", c.Name())
		if err := withBuiltin(dataDir, endContainers); err != nil {
			return fmt.Errorf("stop the containers of the last runtime: %w", err)
		}
	}
	if err := config.KeepRuntime(dataDir, c); err != nil {
		return fmt.Errorf("keep the choice of the runtime: %w", err)
	}
	if d.builtin, err = newBuiltin(dataDir, d.cfg.Version, c.Runtime, d.firewall, d.cfg.Logger); err == nil {
		d.builtin.runtime = c
	}
	return err
}
