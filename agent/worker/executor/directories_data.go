package executor

import (
	"os"
	"slices"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/internal/durable"
	"github.com/meshswarm/meshswarm/internal/filesystem"
	"github.com/meshswarm/meshswarm/state"
)

// noteData records the directories of the user in which a task keeps its service's own data: a database's files, or
// those of its project. They then tie the task to this node, like a directory that was created for it. Another node may
// have the same path, but with other files or none.
func (d *directories) noteData(t *state.AssignedTask) error {
	found := dataDirectories(t)
	if len(found) == 0 {
		return nil
	}

	d.mu.Lock()
	defer d.mu.Unlock()

	old, err := d.load()
	if err != nil {
		return err
	}

	all := slices.Clone(old)
	for _, dir := range found {
		if !slices.ContainsFunc(all, func(p state.DataPath) bool { return p.Path == dir }) {
			all = append(all, state.DataPath{
				Kind: state.PathDirectory, Path: dir, Service: t.Task.ServiceName, Slot: t.Task.Slot,
				Created: time.Now().Unix(),
			})
		}
	}

	if len(all) == len(old) {
		return nil
	}
	return durable.WriteJSON(d.file, all[max(0, len(all)-state.MaxVolumes):])
}

// dataDirectories returns the directories on this machine's own disks in which a task writes its service's own data.
func dataDirectories(t *state.AssignedTask) (dirs []string) {
	if t.Task.Slot == 0 { // global tasks never move
		return nil
	}

	spec := &swarm.ServiceSpec{
		Name: t.Task.ServiceName, Labels: t.ServiceLabels,
		TaskTemplate: swarm.TaskSpec{ContainerSpec: t.Spec.ContainerSpec},
	}
	for _, d := range state.DataOf(spec, nil) {
		if d.Path == "" || d.ReadOnly || !d.IsOwn() {
			continue
		}

		dir := t.ExpandPath(d.Path, swarm.NodeDescription{})
		if mayBeDirectory(dir) && !filesystem.OnNetwork(dir) {
			dirs = append(dirs, dir)
		}
	}
	return dirs
}

// mayBeDirectory reports whether a path is a directory, or this account may not look at it. A single file is usually a
// setting that every node has.
func mayBeDirectory(path string) bool {
	info, err := os.Stat(path)
	if err != nil {
		return os.IsPermission(err)
	}
	return info.IsDir()
}

// noteDirectories is noteData for a running task, whose container an earlier release may have created. It works once.
func (c *controller) noteDirectories() {
	if c.notedDirectories {
		return
	}

	c.notedDirectories = true
	if err := c.volumes.directories.noteData(&c.task); err != nil {
		c.log.Warn("record the directories with the task's data", "err", err)
	}
}
