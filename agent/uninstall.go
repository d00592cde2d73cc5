package agent

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	cerrdefs "github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/filters"
	"github.com/docker/docker/api/types/image"
	"github.com/docker/docker/api/types/volume"

	"github.com/meshswarm/meshswarm/agent/access"
	"github.com/meshswarm/meshswarm/agent/config"
	"github.com/meshswarm/meshswarm/agent/docker"
	"github.com/meshswarm/meshswarm/agent/engine"
	"github.com/meshswarm/meshswarm/agent/internal/datadir"
	"github.com/meshswarm/meshswarm/raft/state"
	"github.com/meshswarm/meshswarm/secrets"
)

// LastMembership is what a node has last known of its swarm.
type LastMembership struct {
	// NodeID is empty if the node was in no swarm.
	NodeID string
	// Manager is set if the node was a manager, and Locked if nothing more can be read without the unlock key.
	Manager, Locked bool
	// Managers and Nodes count those of a manager's swarm, with this one.
	Managers, Nodes int
}

// ReadLastMembership reads it from a data directory. What cannot be read is zero.
func ReadLastMembership(dataDir string) (m LastMembership) {
	dir := filepath.Join(dataDir, datadir.Certs)
	self, err := secrets.LoadPeer(dir)
	if err != nil {
		return m
	}
	if m.NodeID, m.Manager = self.NodeID, self.Role == secrets.RoleManager; !m.Manager {
		return m
	}
	identity, err := secrets.LoadIdentity(dir, nil)
	if m.Locked = errors.Is(err, secrets.ErrLocked); err != nil {
		return m
	}
	seal, err := secrets.NewSealer(identity.StorageKeys()...)
	if err != nil {
		return m
	}
	last, _ := datadir.LoadAssignments(dataDir, seal)
	m.Nodes = len(last.Nodes)
	for _, n := range last.Nodes {
		if n.ControlAddr != "" {
			m.Managers++
		}
	}
	return m
}

// Uninstall is Purge, and also removes the built-in engine, the images of sandboxes that no other node uses, and if
// asked to, the node's volumes. It returns the volumes that stay. Files in dataDir that are not the node's stay, too.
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
	if self, err := os.Executable(); err == nil {
		if err := newPrograms(dataDir, self).Clear(); err != nil {
			return nil, err
		}
	}
	own, err := engine.Remove(filepath.Join(dataDir, datadir.Engine), volumes)
	for _, name := range []string{filepath.Join(datadir.CSI, "volumes.json"), datadir.CSI, datadir.Plugins,
		access.AuditFile, access.OldAuditFile} {
		_ = os.Remove(filepath.Join(dataDir, name)) // the sockets of plugins are the user's
	}
	return append(kept, own...), err
}

// clearEngine removes unused images of sandboxes from an engine, and the volumes of the node with an ID, if any.
// It returns the other volumes of tasks: they may be those of another node on the engine.
func clearEngine(ctx context.Context, host, volumesOf string) (kept []string, err error) {
	c, err := config.EngineClient(host)
	if err != nil {
		return nil, err
	}
	defer c.Close()
	images, err := c.ImageList(ctx, image.ListOptions{
		Filters: filters.NewArgs(filters.Arg("reference", docker.SandboxRepository)),
	})
	for _, i := range images {
		if _, e := c.ImageRemove(ctx, i.ID, image.RemoveOptions{}); !cerrdefs.IsConflict(e) {
			err = errors.Join(err, e)
		}
	}
	list, e := c.VolumeList(ctx, volume.ListOptions{Filters: filters.NewArgs(filters.Arg("label", state.LabelNode))})
	for _, v := range list.Volumes {
		if volumesOf == "" || v.Labels[state.LabelNode] != volumesOf || c.VolumeRemove(ctx, v.Name, false) != nil {
			kept = append(kept, fmt.Sprintf("%s (docker -H %s volume rm %[1]s)", v.Name, host))
		}
	}
	return kept, errors.Join(err, e)
}
