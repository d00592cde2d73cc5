package engine

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	cerrdefs "github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/backend"
	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/events"
	"github.com/docker/docker/api/types/filters"
	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/errdefs"

	"github.com/meshswarm/meshswarm/engine/userns"
)

// ContainerRm implements Docker's container backend.
func (l *lifecycle) ContainerRm(name string, o *backend.ContainerRmConfig) error {
	if o.RemoveLink {
		return errdefs.NotImplemented(errors.New("the built-in container engine has no links"))
	}
	l.table.mu.Lock()
	c, err := l.table.findLocked(name)
	if err == nil && c.Running && !o.ForceRemove {
		err = errdefs.Conflict(fmt.Errorf("cannot remove container %q: container is running: stop the container "+
			"before removing or force remove", "/"+c.Name))
	}
	running := err == nil && c.Running
	if err == nil {
		c.removing = true
	}
	l.table.mu.Unlock()
	if err != nil {
		return err
	}
	if running {
		if err := l.ContainerKill(c.ID, "KILL"); err != nil && !cerrdefs.IsConflict(err) {
			return err
		}
	}
	c.files.Lock()
	defer c.files.Unlock()
	if err := l.runtimes.endNative(c); err != nil {
		return err
	}
	l.runtimes.deleteGVisor(c)
	for _, m := range c.Mounts {
		if m.Type == mount.TypeVolume {
			if err := l.volumes.release(context.Background(), m.Name, c.ID, o.RemoveVolume); err != nil {
				return err
			}
		}
	}
	if err := userns.RemoveAll(c.dir); err != nil {
		return err
	}
	l.table.mu.Lock()
	gone := c.removed
	if !gone {
		c.removed = true
		delete(l.table.all, c.ID)
		l.table.changeLocked(c)
	}
	l.table.mu.Unlock()
	if !gone {
		c.imageInUse()
		l.table.emit(c, events.ActionDestroy, nil)
	}
	return nil
}

// ContainersPrune implements Docker's container backend.
func (l *lifecycle) ContainersPrune(_ context.Context, f filters.Args) (*container.PruneReport, error) {
	out := &container.PruneReport{}
	l.table.mu.Lock()
	var ids []string
	for id, c := range l.table.all {
		if !c.Running && !c.restarting && selects(f, c.Config.Labels, c.Created) {
			ids = append(ids, id)
		}
	}
	l.table.mu.Unlock()
	for _, id := range ids {
		size := l.table.writtenBytes(id)
		err := l.ContainerRm(id, &backend.ContainerRmConfig{})
		if cerrdefs.IsNotFound(err) || cerrdefs.IsConflict(err) { // removed or started meanwhile
			continue
		}
		if err != nil {
			return out, err
		}
		out.ContainersDeleted = append(out.ContainersDeleted, id)
		out.SpaceReclaimed += uint64(size)
	}
	return out, nil
}

// Remove removes the directory of an engine that does not run and has no containers. Unless volumes is set, it keeps
// the volumes, and returns their directories.
func Remove(dir string, volumes bool) (kept []string, err error) {
	found, _ := os.ReadDir(filepath.Join(dir, volumesDir))
	if volumes || len(found) == 0 {
		return nil, userns.RemoveAll(dir)
	}
	for _, v := range found {
		kept = append(kept, filepath.Join(dir, volumesDir, v.Name()))
	}
	parts, err := os.ReadDir(dir)
	for _, p := range parts {
		if p.Name() != volumesDir {
			err = errors.Join(err, userns.RemoveAll(filepath.Join(dir, p.Name())))
		}
	}
	return kept, err
}
