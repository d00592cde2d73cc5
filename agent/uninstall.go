package agent

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"

	cerrdefs "github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/filters"
	"github.com/docker/docker/api/types/image"
	"github.com/docker/docker/api/types/volume"
	"github.com/docker/docker/client"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/manager/access"
	"github.com/meshswarm/meshswarm/agent/node/config"
	"github.com/meshswarm/meshswarm/agent/node/datadir"
	"github.com/meshswarm/meshswarm/agent/node/leave"
	nodevolume "github.com/meshswarm/meshswarm/agent/volume"
	"github.com/meshswarm/meshswarm/agent/volume/csi"
	"github.com/meshswarm/meshswarm/agent/volume/disk"
	"github.com/meshswarm/meshswarm/agent/worker/executor"
	"github.com/meshswarm/meshswarm/engine"
	"github.com/meshswarm/meshswarm/netstack/sandbox"
	"github.com/meshswarm/meshswarm/secrets"
	"github.com/meshswarm/meshswarm/state"
)

// Purge removes what a node leaves behind when it has stopped for good: its tasks' containers in the engine, mounted
// cluster volumes, and its membership in dataDir. dockerHost is the node's engine; if it is empty, the engine recorded
// in dataDir is used. A dataDir without a membership is no error. The caller makes sure that no node runs on dataDir.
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
	exec, err := executor.New(executor.Config{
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
	if err := leave.RemoveAll(ctx, exec); err != nil {
		return err
	}
	// A plugin that is gone for good must not keep the node in the swarm: the next call finds no membership.
	if err = volumes.UnmountAll(ctx, false); err != nil {
		err = fmt.Errorf("cluster volumes stay mounted: %w", err)
	}
	return errors.Join(err, datadir.Forget(dataDir))
}

// noNetwork is for an executor that only removes tasks.
type noNetwork struct{}

// Attach implements executor.Network.
func (noNetwork) Attach(context.Context, state.AssignedTask, *sandbox.Handover) error {
	return errors.New("a node that is being removed attaches nothing")
}

// Detach implements executor.Network.
func (noNetwork) Detach(string) {}

// LastMembership is what a node has last known of its swarm.
type LastMembership struct {
	// NodeID and SwarmID are empty if the node was in no swarm.
	NodeID, SwarmID string
	// Hostname is the name that the machine had. It is empty if --hostname has given the node another.
	Hostname string
	// Manager is set if the node was a manager, and Locked if nothing more can be read without the unlock key.
	Manager, Locked bool
	// Managers and Nodes are the size of the swarm, including this node. They are only set for a manager.
	Managers, Nodes int
	// Err is set if the node may be in a swarm, but its certificate is damaged or lost.
	Err error
}

// ReadLastMembership reads a LastMembership from a data directory. Fields that cannot be read are zero.
func ReadLastMembership(dataDir string) (m LastMembership) {
	dir := filepath.Join(dataDir, datadir.Certs)
	self, err := secrets.LoadPeer(dir)
	if errors.Is(err, fs.ErrNotExist) {
		_, noRaft := os.Stat(filepath.Join(dataDir, datadir.Raft))
		if _, none := os.Stat(filepath.Join(dataDir, datadir.Assignments)); none != nil && noRaft != nil {
			return m
		}
	}
	m.Err = err
	if err != nil {
		return m
	}
	m.SwarmID = self.SwarmID
	m.NodeID, m.Manager = self.NodeID, self.Role == secrets.RoleManager
	identity, err := secrets.LoadIdentity(dir, nil)
	m.Locked = m.Manager && errors.Is(err, secrets.ErrLocked)
	if err != nil {
		return m
	}
	last := datadir.LastAssignments(dataDir, identity)
	if stored, _ := config.Load(dataDir); stored.Hostname == "" {
		m.Hostname = last.Nodes[m.NodeID].Hostname
	}
	if !m.Manager {
		return m
	}
	m.Nodes = len(last.Nodes)
	for _, n := range last.Nodes {
		if n.ControlAddr != "" {
			m.Managers++
		}
	}
	return m
}

// Uninstall does what Purge does, and also removes the built-in engine, and the sandbox images that no other node uses.
// If volumes is set, it removes the node's volumes, too. It returns the volumes that stay. Files in dataDir that are
// not the node's also stay.
func Uninstall(ctx context.Context, dataDir string, volumes bool) (kept []string, err error) {
	last, lastErr := config.Load(dataDir)
	self, _ := secrets.LoadPeer(filepath.Join(dataDir, datadir.Certs)) // none after `leave`
	host := config.EngineOf(dataDir)
	if err := Purge(ctx, dataDir, ""); err != nil {
		return nil, err
	}
	if lastErr == nil && !last.UsesBuiltin() {
		if !volumes {
			self.NodeID = ""
		}
		if kept, err = clearEngine(ctx, host, self.NodeID); err != nil {
			return nil, fmt.Errorf("clear up in the engine at %s: %w", host, err)
		}
	}
	if err := removeBuiltinContainers(ctx, dataDir); err != nil {
		return nil, err
	}
	if err := disk.Remove(filepath.Join(dataDir, datadir.Disk), volumes); err != nil {
		return nil, err
	}
	if self, err := os.Executable(); err == nil {
		if err := newPrograms(dataDir, self).Clear(); err != nil {
			return nil, err
		}
	}
	if volumes { // otherwise they may be all that is left of a volume
		for _, name := range []string{datadir.Snapshots, datadir.Seeds} {
			if err := os.RemoveAll(filepath.Join(dataDir, name)); err != nil {
				return nil, err
			}
		}
	}
	if _, err := engine.Remove(filepath.Join(dataDir, datadir.Build), true); err != nil {
		return nil, err
	}
	own, err := engine.Remove(filepath.Join(dataDir, datadir.Engine), volumes)
	for _, name := range []string{filepath.Join(datadir.CSI, "volumes.json"), datadir.CSI, datadir.Plugins,
		filepath.Join(datadir.Snapshots, nodevolume.LedgerFile), datadir.Snapshots, datadir.NoBoot, api.AuditFile,
		access.OldAuditFile} {
		_ = os.Remove(filepath.Join(dataDir, name)) // the sockets of plugins are the user's
	}
	return append(kept, own...), err
}

// clearEngine removes unused sandbox images from an engine. Unless volumesOf is empty, it also removes the volumes of
// the node with that ID. It returns the volumes of tasks that stay, which may belong to another node on the same
// engine.
func clearEngine(ctx context.Context, host, volumesOf string) (kept []string, err error) {
	c, err := config.EngineClient(host)
	if err != nil {
		return nil, err
	}
	defer c.Close()
	images, err := c.ImageList(ctx, image.ListOptions{
		Filters: filters.NewArgs(filters.Arg("reference", executor.SandboxRepository)),
	})
	for _, i := range images {
		if _, e := c.ImageRemove(ctx, i.ID, image.RemoveOptions{}); !cerrdefs.IsConflict(e) {
			err = errors.Join(err, e)
		}
	}
	list, e := c.VolumeList(ctx, volume.ListOptions{Filters: filters.NewArgs(filters.Arg("label", state.LabelNode))})
	for _, v := range list.Volumes {
		if volumesOf == "" || v.Labels[state.LabelNode] != volumesOf || c.VolumeRemove(ctx, v.Name, false) != nil {
			kept = append(kept, fmt.Sprintf("%s (in the engine at %s)", v.Name, host))
		}
	}
	return kept, errors.Join(err, e)
}
