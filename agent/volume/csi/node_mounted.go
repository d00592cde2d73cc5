package csi

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/meshswarm/meshswarm/internal/ctxtime"
	"github.com/meshswarm/meshswarm/internal/durable"
)

// mountedVolume is a volume that is mounted on this node, or may be: the entry is written to disk before the plugin is
// called.
type mountedVolume struct {
	Name   string `json:"Name"`
	Driver string `json:"Driver"`
	// VolumeID is the plugin's.
	VolumeID string `json:"VolumeID"`
	// Tasks are the IDs of the tasks that use the volume. Their containers may write to it.
	Tasks []string `json:"Tasks"`
}

// lock waits until no other call works on a volume.
func (n *Node) lock(ctx context.Context, id string) (unlock func(), err error) {
	n.mu.Lock()
	l := n.locks[id]
	if l == nil {
		l = make(chan struct{}, 1)
		n.locks[id] = l
	}
	n.mu.Unlock()
	select {
	case l <- struct{}{}:
		return func() { <-l }, nil
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
}

// ids lists the volumes that are mounted, or may be.
func (n *Node) ids() []string {
	n.mu.Lock()
	defer n.mu.Unlock()
	return slices.Sorted(maps.Keys(n.mounted))
}

func (n *Node) get(id string) *mountedVolume {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.mounted[id]
}

// set replaces the entry of a volume, or deletes it (nil). The list is on disk when set returns nil.
func (n *Node) set(id string, next *mountedVolume) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	all := maps.Clone(n.mounted)
	if next == nil {
		delete(all, id)
	} else {
		all[id] = next
	}
	err := os.MkdirAll(filepath.Dir(n.file), 0o700)
	if err == nil {
		err = durable.WriteJSON(n.file, all)
	}
	if err != nil {
		return fmt.Errorf("keep which cluster volumes this node has: %w", err)
	}
	n.mounted = all
	return nil
}

// releaseStart is how long UnmountAll waits for the leader to begin releasing the volumes.
const releaseStart = 2 * time.Second

// UnmountAll unmounts all volumes of a node that leaves the swarm and has no tasks any more. If the node is still
// connected, it first gives the leader some time to release the volumes, so that the leader knows at once that other
// nodes may use them. The rest is unmounted without the leader.
func (n *Node) UnmountAll(ctx context.Context, connected bool) error {
	for end := time.Now().Add(releaseStart); connected && len(n.ids()) > 0 && time.Now().Before(end); {
		if err := ctxtime.Sleep(ctx, releaseStart/40); err != nil {
			return err
		}
	}
	var errs []error
	for _, id := range n.ids() {
		errs = append(errs, n.unmount(ctx, id))
	}
	return errors.Join(errs...)
}

// idleTime is how often Run looks for volumes without tasks.
const idleTime = time.Minute

// Run unmounts volumes that have had no tasks for a while, until ctx ends. Usually the leader releases them long
// before. But the leader has forgotten a volume that was removed by force while this node was away, and a node that was
// removed from the swarm has no leader.
func (n *Node) Run(ctx context.Context) error {
	idle := map[string]bool{}
	for range ctxtime.Ticks(ctx, idleTime) {
		idle = n.unmountIdle(ctx, idle)
	}
	return nil
}

// unmountIdle unmounts the volumes that were idle before and still are, and returns those that are idle now. That is
// safe at any time: a new task has its volumes mounted again.
func (n *Node) unmountIdle(ctx context.Context, before map[string]bool) map[string]bool {
	idle := map[string]bool{}
	for _, id := range n.ids() {
		if v := n.get(id); v == nil || len(v.Tasks) > 0 {
			continue
		}
		if !before[id] {
			idle[id] = true
		} else if err := n.unmount(ctx, id); err != nil {
			n.log.Debug("a volume without tasks stays mounted", "volume", id, "err", err)
			idle[id] = true
		}
	}
	return idle
}
