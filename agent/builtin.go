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

	"github.com/meshswarm/meshswarm/agent/docker"
	"github.com/meshswarm/meshswarm/agent/engine"
	"github.com/meshswarm/meshswarm/agent/userns"
)

// What Flags.Runtime may be: where the node's containers run.
const (
	RuntimeAuto    = "auto"    // on an engine that answers, else on the built-in one
	RuntimeDocker  = "docker"  // on Docker or Podman
	RuntimeBuiltin = "builtin" // on the engine in this program (agent/engine)
)

const (
	// engineDir is the built-in engine's folder in the data directory.
	engineDir = "engine"
	// maxEngineDir is the longest path of that folder: the system allows 107 bytes for the path of a socket, and
	// "/c/", a container's 12 characters, and "/shim.sock" come after it.
	maxEngineDir = 107 - 25
)

// BuiltinAddr returns the address of the built-in engine of the node with a data directory.
func BuiltinAddr(dataDir string) string {
	return "unix://" + engine.SocketPath(filepath.Join(dataDir, engineDir))
}

// chooseEngine decides where the node's containers run, and keeps the result in LastEngine unless DockerHost names it.
// c has the flags of this start, now, completed by those of the last one. A node stays with its last engine, because
// its containers are there.
func (c *Config) chooseEngine(now Flags) (err error) {
	switch {
	case now.Runtime == RuntimeBuiltin && now.DockerHost != "":
		return errors.New("--runtime builtin and --docker-host exclude each other")
	case now.Runtime == RuntimeBuiltin:
		c.DockerHost = ""
	case now.DockerHost != "" && c.Runtime == RuntimeBuiltin:
		c.Runtime = RuntimeDocker
	}
	if now.OCIRuntime != "" && now.OCIRuntime != RuntimeBuiltin {
		defer func() {
			if err == nil && !c.usesBuiltin() {
				err = errors.New("--oci-runtime is for the built-in engine, and this node uses another: add " +
					"--runtime builtin")
			}
		}()
	}
	last := c.LastEngine
	switch {
	case c.DockerHost != "":
		return nil
	case c.Runtime == RuntimeBuiltin, last == RuntimeBuiltin && c.Runtime != RuntimeDocker:
		c.LastEngine = RuntimeBuiltin
		return nil
	case last == RuntimeBuiltin:
		last = ""
	}
	c.LastEngine = EngineAddr("unix://"+c.Socket, last)
	if c.LastEngine == "" && c.Runtime != RuntimeDocker && !hasRun(c.DataDir) && userns.Check() == nil {
		c.LastEngine = RuntimeBuiltin
	}
	return nil
}

// hasRun reports whether a data directory is of a member that may have containers. One that was restored from a backup
// is a manager that has never had assignments.
func hasRun(dir string) bool {
	old, _ := loadPersistentState(dir) // the caller has read it
	_, err := os.Stat(filepath.Join(dir, assignmentsFile))
	return isMember(dir) && (!old.RaftMember || !errors.Is(err, os.ErrNotExist))
}

// usesBuiltin reports whether the node's containers run on the built-in engine.
func (f Flags) usesBuiltin() bool { return f.DockerHost == "" && f.LastEngine == RuntimeBuiltin }

// builtin is the container engine in this process.
type builtin struct {
	engine  *engine.Engine
	runtime runtimeChoice
	// end ends it; its containers go on. ended receives the reason for the end.
	end   context.CancelFunc
	ended chan error
}

// newBuiltin opens the built-in engine of a data directory. Nothing runs yet. ociRuntime is Flags.OCIRuntime.
func newBuiltin(dataDir, version, ociRuntime string, log *slog.Logger) (*builtin, error) {
	if ociRuntime == RuntimeBuiltin {
		ociRuntime = ""
	}
	dir := filepath.Join(dataDir, engineDir)
	if len(dir) > maxEngineDir {
		return nil, fmt.Errorf("the path of the built-in container engine's folder, %s, is %d bytes long, and may have "+
			"%d, because there are sockets in it: choose a shorter --data-dir", dir, len(dir), maxEngineDir)
	}
	e, err := engine.New(engine.Config{
		Dir:               dir,
		Runtime:           ociRuntime,
		SandboxRepository: docker.SandboxRepository,
		Version:           version,
		Logger:            log,
	})
	if err != nil {
		return nil, fmt.Errorf("built-in container engine: %w", err)
	}
	return &builtin{engine: e, ended: make(chan error, 1)}, nil
}

// startError returns why the machine lets the built-in engine start no container; "" if it does, or for another engine.
func (d *daemon) startError() string {
	if d.builtin != nil {
		if err := d.builtin.engine.Obstacle(); err != nil {
			return err.Error()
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

// watch returns when ctx ends, or with an error when the engine does.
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
// and images. There may be none. The caller makes sure that no node runs on dataDir.
func RemoveBuiltinEngine(ctx context.Context, dataDir string) error {
	if err := removeBuiltinContainers(ctx, dataDir); err != nil {
		return err
	}
	_, err := engine.Remove(filepath.Join(dataDir, engineDir), true)
	return err
}

func removeBuiltinContainers(ctx context.Context, dataDir string) error {
	if _, err := os.Stat(filepath.Join(dataDir, engineDir)); err != nil {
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

// withBuiltin runs the built-in engine of a node that does not run, for as long as do takes.
func withBuiltin(dataDir string, do func(c *client.Client) error) (err error) {
	b, err := newBuiltin(dataDir, "", "", slog.New(slog.DiscardHandler))
	if err != nil {
		return err
	}
	if err := b.start(); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, b.stop()) }()
	c, err := EngineClient(BuiltinAddr(dataDir))
	if err != nil {
		return err
	}
	defer c.Close()
	return do(c)
}
