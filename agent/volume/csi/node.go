package csi

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/client"

	"github.com/meshswarm/meshswarm/agent/worker"
	"github.com/meshswarm/meshswarm/internal/jsonfile"
	"github.com/meshswarm/meshswarm/state"
)

// NodeConfig is what a Node needs.
type NodeConfig struct {
	// Dir is the node's directory for CSI: the sockets of plugins, what they mount, and the list of mounted volumes.
	Dir string
	// Engine may have managed CSI plugins.
	Engine *client.Client
	// Content fetches a volume's state.VolumeGrant from the leader, as JSON. Only Mount needs it.
	Content func(ctx context.Context, taskID string, kind state.Kind, id string) ([]byte, state.ContentForm, error)
	Logger  *slog.Logger
}

// Node mounts cluster volumes on this node, and unmounts them: executor.ClusterVolumes.
type Node struct {
	// Plugins are those of this machine.
	Plugins *Finder

	cfg  NodeConfig
	file string // the list of mounted volumes
	log  *slog.Logger

	mu      sync.Mutex
	mounted map[string]*mountedVolume // by ID
	locks   map[string]chan struct{}  // by volume: capacity 1, full while its mounts are changed
}

// NewNode reads which volumes the node had mounted when it stopped.
func NewNode(cfg NodeConfig) (*Node, error) {
	n := &Node{
		Plugins: &Finder{Dir: cfg.Dir, Engine: cfg.Engine, Logger: cfg.Logger},
		cfg:     cfg,
		file:    filepath.Join(cfg.Dir, "volumes.json"),
		log:     cfg.Logger.With("component", "csi"),
		mounted: map[string]*mountedVolume{},
		locks:   map[string]chan struct{}{},
	}
	if err := jsonfile.Read(n.file, &n.mounted); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("read which cluster volumes this node has: %w: without that file the node forgets to "+
			"give them back", err)
	}
	return n, nil
}

// Describe lists the node's CSI plugins, with what each says about the node.
func (n *Node) Describe(ctx context.Context) []swarm.NodeCSIInfo { return n.Plugins.describe(ctx) }

// Tasks lists the tasks that have cluster volumes here.
func (n *Node) Tasks() []string {
	n.mu.Lock()
	defer n.mu.Unlock()
	var out []string
	for _, v := range n.mounted {
		out = append(out, v.Tasks...)
	}
	slices.Sort(out)
	return slices.Compact(out)
}

// Mount mounts the cluster volumes of a task, and replaces their entries in spec.Mounts by bind mounts of their paths
// on this machine. Block devices become devices of the container. Mount modifies spec, whose mounts must be in the
// task's order. It may be called again for volumes that are mounted. After an error that matches worker.ErrTemporary, a
// later call may succeed, once the managers or the plugin have made progress.
func (n *Node) Mount(
	ctx context.Context, t state.AssignedTask, spec *swarm.ContainerSpec,
) (devices []container.DeviceMapping, err error) {
	spec.Mounts = slices.Clone(spec.Mounts)
	mounts := spec.Mounts[:0]
	for i, m := range spec.Mounts {
		if m.Type != mount.TypeCluster {
			mounts = append(mounts, m)
			continue
		}
		written := t.Spec.ContainerSpec.Mounts[i] // before placeholders were filled in
		at := slices.IndexFunc(t.Task.Volumes, func(u state.VolumeUse) bool {
			return u.Source == written.Source && u.Target == written.Target
		})
		if at < 0 {
			return nil, fmt.Errorf("the managers gave the task no cluster volume for %s", m.Target)
		}
		path, err := n.mount(ctx, t.Task.ID, t.Task.Volumes[at].ID)
		if err != nil {
			return nil, err
		}
		info, err := os.Stat(path)
		if err != nil {
			return nil, fmt.Errorf("cluster volume %s: its CSI plugin says that it is mounted, but this node does not "+
				"find it: %w", m.Source, err)
		}
		if info.Mode()&os.ModeDevice != 0 {
			rights := "rwm"
			if m.ReadOnly {
				rights = "r"
			}
			devices = append(devices,
				container.DeviceMapping{PathOnHost: path, PathInContainer: m.Target, CgroupPermissions: rights})
			continue
		}
		mounts = append(mounts, mount.Mount{
			Type: mount.TypeBind, Source: path, Target: m.Target, ReadOnly: m.ReadOnly, BindOptions: m.BindOptions,
		})
	}
	spec.Mounts = mounts
	return devices, nil
}

// mount mounts one volume for a task, and returns the machine's path to it.
func (n *Node) mount(ctx context.Context, taskID, id string) (string, error) {
	unlock, err := n.lock(ctx, id)
	if err != nil {
		return "", err
	}
	defer unlock()
	// The grant is requested while the volume is locked: if the leader releases the volume afterwards, that waits until
	// the mount is complete.
	g, err := n.grant(ctx, taskID, id)
	if err != nil {
		return "", err
	}
	p, err := n.Plugins.find(ctx, g.Driver, func(p Plugin) bool { return p.Node })
	if err != nil {
		return "", fmt.Errorf("volume %s: %w", g.Name, err)
	}
	next := &mountedVolume{Name: g.Name, Driver: g.Driver, VolumeID: g.VolumeID, Tasks: []string{taskID}}
	if v := n.get(id); v != nil {
		for _, t := range v.Tasks {
			if t != taskID {
				next.Tasks = append(next.Tasks, t)
			}
		}
	}
	if err := n.set(id, next); err != nil {
		return "", err
	}
	if err := p.mount(ctx, id, g); err != nil {
		err = fmt.Errorf("volume %s: %w", g.Name, err)
		if answer, ok := errors.AsType[*Error](err); ok && answer.Temporary() {
			err = worker.Temporary(err)
		}
		return "", err
	}
	return p.onHost(id), nil
}

// grant requests from the leader what is needed to mount a volume for a task.
func (n *Node) grant(ctx context.Context, taskID, id string) (g state.VolumeGrant, err error) {
	data, _, err := n.cfg.Content(ctx, taskID, state.KindVolume, id)
	if errors.Is(err, fs.ErrNotExist) {
		return g, errors.New("the cluster volume was removed")
	}
	if err == nil {
		if err = json.Unmarshal(data, &g); err != nil {
			err = fmt.Errorf("read the leader's answer about a volume: %w", err)
		}
	}
	if err != nil {
		return g, worker.Temporary(fmt.Errorf("ask the managers for a cluster volume: %w", err))
	}
	if g.Wait != "" {
		return g, worker.Temporary(errors.New(g.Wait))
	}
	return g, nil
}

// TaskStopped records that no container of a task uses its volumes any more. They stay mounted until the leader, or
// Run, releases them.
func (n *Node) TaskStopped(taskID string) error {
	n.mu.Lock()
	var used []string
	for id, v := range n.mounted {
		if slices.Contains(v.Tasks, taskID) {
			used = append(used, id)
		}
	}
	n.mu.Unlock()
	for _, id := range used {
		unlock, err := n.lock(context.Background(), id)
		if err != nil {
			return err
		}
		if v := n.get(id); v != nil { // otherwise another call recorded it first, and the volume was released
			next := *v
			next.Tasks = slices.DeleteFunc(slices.Clone(v.Tasks), func(t string) bool { return t == taskID })
			err = n.set(id, &next)
		}
		unlock()
		if err != nil {
			return err
		}
	}
	return nil
}

// Release unmounts a volume, for the leader. While containers of tasks may still write to it, it stays mounted, and
// Release returns those tasks.
func (n *Node) Release(ctx context.Context, id string) (users []string, err error) {
	err = n.unmount(ctx, id)
	if used, ok := errors.AsType[*inUseError](err); ok {
		return used.tasks, nil
	}
	return nil, err
}

// unmount unmounts a volume, unless it is in use: an *inUseError.
func (n *Node) unmount(ctx context.Context, id string) error {
	unlock, err := n.lock(ctx, id)
	if err != nil {
		return err
	}
	defer unlock()
	v := n.get(id)
	if v == nil {
		return nil
	}
	if len(v.Tasks) > 0 {
		return fmt.Errorf("volume %s: %w", v.Name, &inUseError{v.Tasks})
	}
	p, err := n.Plugins.find(ctx, v.Driver, func(p Plugin) bool { return p.Node })
	if err != nil {
		return fmt.Errorf("volume %s: %w", v.Name, err)
	}
	if err := p.unmount(ctx, id, v.VolumeID); err != nil {
		return fmt.Errorf("volume %s: %w", v.Name, err)
	}
	n.log.Info("volume was taken from this node", "volume", v.Name)
	return n.set(id, nil)
}

// inUseError is why a volume stays mounted: containers of tasks may still write to it.
type inUseError struct{ tasks []string }

func (e *inUseError) Error() string { return "still in use by task " + strings.Join(e.tasks, ", ") }
