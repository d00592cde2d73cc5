package swarmtest

import (
	"fmt"

	"github.com/docker/docker/api/types/mount"

	"github.com/meshswarm/meshswarm/agent/volume/disk"
	"github.com/meshswarm/meshswarm/agent/worker/directories"
	"github.com/meshswarm/meshswarm/state"
)

// directory is a directory of a machine, with one file.
type directory struct {
	file string
	// id stands for its inode and birth time.
	id string
}

func newDirectory() *directory { return &directory{id: state.NewID()} }

// MakeDirectory creates an empty directory on the machine, as its user would.
func (n *Node) MakeDirectory(path string) {
	n.disk.mu.Lock()
	defer n.disk.mu.Unlock()
	if n.disk.directories[path] == nil {
		n.disk.directories[path] = newDirectory()
	}
}

// Unmount takes away the disk that is mounted at a directory, which no task may be using. An empty one remains.
func (n *Node) Unmount(path string) (mountAgain func()) {
	return n.replaceDirectory(path, newDirectory())
}

// UnmountParent is Unmount for a disk that is mounted further up, so that the directory is missing.
func (n *Node) UnmountParent(path string) (mountAgain func()) { return n.replaceDirectory(path, nil) }

func (n *Node) replaceDirectory(path string, with *directory) (undo func()) {
	n.note("the disk with %s is unmounted", path)
	d := n.disk
	d.mu.Lock()
	defer d.mu.Unlock()

	onDisk := d.directories[path]
	delete(d.directories, path)
	if with != nil {
		d.directories[path] = with
	}

	return func() {
		n.note("the disk with %s is mounted again", path)
		d.mu.Lock()
		defer d.mu.Unlock()
		d.directories[path] = onDisk
	}
}

// checkSameRoot fails if an empty directory has replaced one in which a scan has found files, as package copier does.
func (d *memoryDisk) checkSameRoot(path string) error {
	d.mu.Lock()
	defer d.mu.Unlock()

	dir, hadFiles := d.directories[path], d.scanned[path]
	switch {
	case dir == nil:
	case dir.file != "":
		d.scanned[path] = dir.id
	case hadFiles != "" && hadFiles != dir.id:
		return fmt.Errorf("an empty directory has replaced %q, which had files", path)
	}
	return nil
}

// mountDirectory creates the source of a bind mount if the mount asks for that.
func (d *memoryDisk) mountDirectory(path string, m mount.Mount) error {
	d.mu.Lock()
	defer d.mu.Unlock()

	if d.directories[path] != nil {
		return nil
	}
	if m.BindOptions == nil || !m.BindOptions.CreateMountpoint {
		return fmt.Errorf("bind source path does not exist: %s", path)
	}

	d.directories[path] = newDirectory()
	return nil
}

// fillDirectoryLocked puts a restored path in place, if that is still missing or empty.
func (d *memoryDisk) fillDirectoryLocked(v memoryVolume) error {
	switch isOccupied := d.isOccupiedLocked(v); {
	case isOccupied && !v.Optional:
		return fmt.Errorf("%s %w", v.path, disk.ErrExists)
	case isOccupied:
	case d.directories[v.path] == nil:
		d.directories[v.path] = &directory{id: state.NewID(), file: v.File}
	default:
		d.directories[v.path].file = v.File
	}
	return nil
}

// measure returns the size of a directory, up to limit.
func (d *memoryDisk) measure(path string, limit int64) (int64, error) {
	d.mu.Lock()
	defer d.mu.Unlock()

	dir := d.directories[path]
	if dir == nil {
		return 0, fmt.Errorf("%s does not exist", path)
	}
	return min(int64(len(dir.file)), limit), nil
}

// look implements directories.Config.Look. Each directory counts as being on a disk of its own.
func (d *memoryDisk) look(path string) directories.Found {
	d.mu.Lock()
	defer d.mu.Unlock()

	switch dir := d.directories[path]; {
	case dir == nil:
		return directories.Found{Content: directories.Missing, ID: "the root directory"}
	case dir.file == "":
		return directories.Found{Content: directories.Empty, ID: dir.id}
	default:
		return directories.Found{Content: directories.Filled, ID: dir.id}
	}
}
