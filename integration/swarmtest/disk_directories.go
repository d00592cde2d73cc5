package swarmtest

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/volume/disk"
	"github.com/meshswarm/meshswarm/state"
)

// directory is a directory of a machine, with one file.
type directory struct {
	file string
	// record is set if the directory was created for a task, or has the data of its service.
	record *state.DataPath
}

// MakeDirectory creates an empty directory on the machine, as its user would.
func (n *Node) MakeDirectory(path string) {
	n.disk.mu.Lock()
	defer n.disk.mu.Unlock()
	if n.disk.directories[path] == nil {
		n.disk.directories[path] = &directory{}
	}
}

// mountDirectory creates the source of a bind mount if the mount asks for that, and records its first writer.
func (d *memoryDisk) mountDirectory(path string, m mount.Mount, t state.Task) error {
	d.mu.Lock()
	defer d.mu.Unlock()

	if d.directories[path] == nil {
		if m.BindOptions == nil || !m.BindOptions.CreateMountpoint {
			return fmt.Errorf("bind source path does not exist: %s", path)
		}
		record := state.DataPath{Kind: state.PathDirectory, Path: path, Created: time.Now().Unix(), Unused: true}
		d.directories[path] = &directory{record: &record}
	}

	record := d.directories[path].record
	leavesData := !m.ReadOnly && t.Slot > 0
	if record != nil && record.Unused && leavesData {
		record.Service, record.Slot = t.ServiceName, t.Slot
		record.Unused = false
	}
	return nil
}

// recordDataDirectories records the directories of the user in which a task keeps its service's own data.
func (d *memoryDisk) recordDataDirectories(t state.AssignedTask) {
	d.mu.Lock()
	defer d.mu.Unlock()

	spec := &swarm.ServiceSpec{TaskTemplate: t.Spec}
	spec.Name, spec.Labels = t.Task.ServiceName, t.ServiceLabels
	for _, data := range state.DataOf(spec, nil) {
		path := t.ExpandPath(data.Path, swarm.NodeDescription{})
		dir := d.directories[path]
		leavesData := data.IsOwn() && !data.ReadOnly && t.Task.Slot > 0
		if dir == nil || dir.record != nil || !leavesData {
			continue
		}

		dir.record = &state.DataPath{
			Kind:    state.PathDirectory,
			Path:    path,
			Service: t.Task.ServiceName,
			Slot:    t.Task.Slot,
			Created: time.Now().Unix(),
		}
	}
}

// fillDirectoryLocked puts a restored path in place, if that is still missing or empty.
func (d *memoryDisk) fillDirectoryLocked(v memoryVolume) error {
	switch isOccupied := d.isOccupiedLocked(v); {
	case isOccupied && !v.Optional:
		return fmt.Errorf("%s %w", v.path, disk.ErrExists)
	case isOccupied:
	case d.directories[v.path] == nil:
		d.directories[v.path] = &directory{file: v.File}
	default:
		d.directories[v.path].file = v.File
	}
	return nil
}

// recordedPaths returns the directories with a record that tasks write to.
func (d *memoryDisk) recordedPaths() (paths []state.DataPath) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, path := range slices.Sorted(maps.Keys(d.directories)) {
		if record := d.directories[path].record; record != nil && !record.Unused {
			paths = append(paths, *record)
		}
	}
	return paths
}

// measure implements facts.Config.Measure.
func (d *memoryDisk) measure(_ context.Context, path string, limit int64) (int64, error) {
	d.mu.Lock()
	defer d.mu.Unlock()

	dir := d.directories[path]
	if dir == nil {
		return 0, fmt.Errorf("%s does not exist", path)
	}
	return min(int64(len(dir.file)), limit), nil
}

func (d *memoryDisk) bindSource(path string) state.BindSource {
	d.mu.Lock()
	defer d.mu.Unlock()

	dir := d.directories[path]
	switch {
	case dir == nil:
		return state.SourceMissing
	case dir.record != nil && dir.record.Unused && dir.file == "":
		return state.SourceDoubtful
	}
	return state.SourcePresent
}
