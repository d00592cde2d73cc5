package agent

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"path/filepath"

	"github.com/docker/docker/client"

	"github.com/meshswarm/meshswarm/agent/config"
	"github.com/meshswarm/meshswarm/agent/csi"
	"github.com/meshswarm/meshswarm/agent/docker"
	"github.com/meshswarm/meshswarm/agent/internal/datadir"
	"github.com/meshswarm/meshswarm/agent/sandbox"
	"github.com/meshswarm/meshswarm/raft/state"
	"github.com/meshswarm/meshswarm/secrets"
)

// Purge removes what a node that has stopped for good has left: its tasks' containers in the engine, mounted volumes,
// and its membership in dataDir. dockerHost is the engine it used; empty = the one in dataDir. A dataDir without a
// membership is no error. The caller makes sure that no node runs on dataDir.
func Purge(ctx context.Context, dataDir, dockerHost string) error {
	if m, err := config.Load(dataDir); err == nil && dockerHost == "" && m.UsesBuiltin() {
		return withBuiltin(dataDir, func(c *client.Client) error { return Purge(ctx, dataDir, c.DaemonHost()) })
	}
	self, err := secrets.LoadPeer(filepath.Join(dataDir, datadir.Certs))
	if errors.Is(err, fs.ErrNotExist) {
		return datadir.Forget(dataDir)
	}
	if err != nil {
		return err
	}
	engine, err := config.EngineClient(cmp.Or(dockerHost, config.EngineOf(dataDir)))
	if err != nil {
		return err
	}
	defer engine.Close()
	volumes, err := csi.NewNode(csi.NodeConfig{
		Dir:    filepath.Join(dataDir, datadir.CSI),
		Engine: engine,
		Logger: slog.New(slog.DiscardHandler),
	})
	if err != nil {
		return err
	}
	executor, err := docker.New(docker.Config{
		Client:         engine,
		NodeID:         self.NodeID,
		SwarmID:        self.SwarmID,
		Dir:            dataDir,
		Network:        noNetwork{},
		ClusterVolumes: volumes,
		Networks:       func(string) (state.AssignedNetwork, bool) { return state.AssignedNetwork{}, false },
	})
	if err != nil {
		return err
	}
	if err := removeAll(ctx, executor); err != nil {
		return err
	}
	// A plugin that is gone for good must not keep the node in the swarm: the next call finds no membership.
	if err = volumes.UnmountAll(ctx, false); err != nil {
		err = fmt.Errorf("cluster volumes stay mounted: %w", err)
	}
	return errors.Join(err, datadir.Forget(dataDir))
}

// remover removes tasks in any state (docker.Executor).
type remover interface {
	Leftovers(ctx context.Context) ([]string, error)
	Remove(ctx context.Context, taskID string) error
}

// removeAll removes every task of the node from the engine.
func removeAll(ctx context.Context, r remover) error {
	tasks, err := r.Leftovers(ctx)
	if err != nil {
		return fmt.Errorf("list the node's tasks: %w", err)
	}
	var errs []error
	for _, id := range tasks {
		if err := r.Remove(ctx, id); err != nil {
			errs = append(errs, fmt.Errorf("remove task %s: %w", id, err))
		}
	}
	return errors.Join(errs...)
}

// noNetwork is for an executor that only removes tasks.
type noNetwork struct{}

// Attach implements docker.Network.
func (noNetwork) Attach(context.Context, state.AssignedTask, *sandbox.Handover) error {
	return errors.New("a node that is being removed attaches nothing")
}

// Detach implements docker.Network.
func (noNetwork) Detach(string) {}
