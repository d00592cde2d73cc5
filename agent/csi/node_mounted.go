package csi

import (
	"context"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"

	"github.com/meshswarm/meshswarm/secrets/durable"
)

// mountedVolume is a volume that is mounted on this node, or may be: it is on disk before the plugin is called.
type mountedVolume struct {
	Name   string `json:"Name"`
	Driver string `json:"Driver"`
	// VolumeID is the plugin's.
	VolumeID string `json:"VolumeID"`
	// Tasks have the volume; their containers may write to it.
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
