package facts

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/manager/dispatch"
	"github.com/meshswarm/meshswarm/internal/ctxtime"
	"github.com/meshswarm/meshswarm/internal/filesystem"
	"github.com/meshswarm/meshswarm/state"
)

const (
	// diskEvery is how often a node checks its disk. lasting is how many checks in a row must fail before it reports a
	// failure.
	diskEvery = 5 * time.Second
	lasting   = 3
)

// Disk returns what the node reports about its disk.
func (f *Facts) Disk() state.Disk {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.current.Disk
}

// Disks measures the file system with the node's data, and the one with its engine's if that is another.
func (f *Facts) Disks() []api.Disk {
	return DescribeDisks(f.Settings.DataDir, f.Engine.VolumesDir())
}

// DescribeDisks describes the file systems that have these directories, each once, as far as they can be read.
func DescribeDisks(dirs ...string) (disks []api.Disk) {
	var seen []unix.Statfs_t
	for _, dir := range dirs {
		var s unix.Statfs_t
		if filesystem.Stat(dir, &s) != nil || s.Blocks == 0 ||
			slices.ContainsFunc(seen, func(o unix.Statfs_t) bool { return o.Fsid == s.Fsid && o.Blocks == s.Blocks }) {
			continue
		}
		seen = append(seen, s)
		size := uint64(s.Bsize)
		disks = append(disks, api.Disk{
			Path: dir, Free: s.Bavail * size, Size: (s.Blocks - s.Bfree + s.Bavail) * size,
			FreeInodes: s.Ffree, Inodes: s.Files, ReadOnly: errors.Is(unix.Access(dir, unix.W_OK), unix.EROFS),
		})
	}
	return disks
}

func (f *Facts) watchDisk(ctx context.Context) {
	select {
	case <-ctx.Done():
		return
	case <-f.looked:
	}
	var probe diskProbe
	defer probe.close()
	for {
		was := f.Disk()
		dir := f.Engine.VolumesDir()
		now := freeSpace(dir, f.Settings.DataDir)
		if near(now.Volumes, was.Volumes) && near(now.Snapshots, was.Snapshots) { // each change is a commit
			now = was
		}
		now.Err = probe.note(dir, probe.write(dir, f.Settings.DataDir, f.HasSets()))
		if ctx.Err() != nil { // Run may have returned
			return
		}
		if now.Err != "" && was.Err == "" {
			f.Settings.Logger.Error("the disk with this node's volumes fails", "err", now.Err)
		}
		if now != was {
			f.update(func(c *dispatch.Facts) { c.Disk = now })
		}
		if ctxtime.Sleep(ctx, ctxtime.UntilAligned(diskEvery)) != nil {
			return
		}
	}
}

func near(a, b int64) bool { return max(a, b)-min(a, b) <= min(a, b)/10 }

func freeSpace(volumes, snapshots string) (d state.Disk) {
	var v, s unix.Statfs_t
	if filesystem.Stat(volumes, &v) == nil {
		d.Volumes = room(&v)
	}
	if filesystem.Stat(snapshots, &s) == nil {
		d.Snapshots = room(&s)
		if d.Volumes > 0 && s.Fsid == v.Fsid && s.Blocks == v.Blocks {
			d.Snapshots = d.Volumes
		}
	}
	return d
}

// leastInodes is about what a task needs to start.
const leastInodes = 100

// room returns the free bytes of a file system, or 1 if it has almost no free inodes. It never returns 0, which means
// unknown.
func room(s *unix.Statfs_t) int64 {
	if s.Files > 0 && s.Ffree < leastInodes {
		return 1
	}
	return max(1, int64(s.Bavail)*s.Bsize)
}

// tryWrite makes a file without a name in a directory, and with sync sends a byte to the disk. A file system that is
// read-only says so even to an account that may not write there.
func tryWrite(dir string, sync bool) error {
	fd, err := openUnnamed(dir)
	if err != nil {
		return err
	}
	defer unix.Close(fd)
	if !sync {
		return nil
	}
	return writeByte(fd, true)
}

func openUnnamed(dir string) (fd int, err error) {
	return unix.Open(dir, unix.O_TMPFILE|unix.O_WRONLY|unix.O_CLOEXEC, 0o600)
}

func writeByte(fd int, sync bool) error {
	if _, err := unix.Pwrite(fd, []byte{0}, 0); err != nil || !sync {
		return err
	}
	return unix.Fdatasync(fd)
}

func onSameDevice(a, b string) bool {
	var x, y unix.Stat_t
	return unix.Stat(a, &x) == nil && unix.Stat(b, &y) == nil && x.Dev == y.Dev
}

// diskProbe decides from the results of tryWrite whether a disk fails. A full one does not.
type diskProbe struct {
	// worked is set once the directory was seen writable. If it is read-only from the start, that may be only this
	// process's view of it, and is no failure.
	worked   bool
	failures int
	// file, if isOpen, has no name, and is in the data directory.
	file   int
	isOpen bool
}

// write is like tryWrite, but overwrites the same file each time if dir shares a file system with the data directory. A
// new file costs about ten blocks in the file system's journal. No file stays open elsewhere, because it would prevent
// an unmount.
func (p *diskProbe) write(dir, dataDir string, sync bool) (err error) {
	if unix.Access(dir, unix.W_OK) != nil || !onSameDevice(dir, dataDir) {
		p.close()
		return tryWrite(dir, sync)
	}
	if !p.isOpen {
		if p.file, err = openUnnamed(dataDir); err != nil {
			return tryWrite(dir, sync)
		}
		p.isOpen = true
	}
	if err = writeByte(p.file, sync); err != nil {
		p.close() // one bad sector is no failing disk
	}
	return err
}

func (p *diskProbe) close() {
	if p.isOpen {
		_ = unix.Close(p.file) // its content does not matter
		p.isOpen = false
	}
}

// note records a result of tryWrite, and returns the text for state.Disk.Err: "" unless the disk fails.
func (p *diskProbe) note(dir string, err error) string {
	readOnly := errors.Is(err, unix.EROFS)
	if !readOnly && dir != "" {
		p.worked = true
	}
	becameReadOnly := readOnly && p.worked
	if !errors.Is(err, unix.EIO) && !becameReadOnly {
		p.failures = 0
		return ""
	}
	p.failures++
	if p.failures < lasting {
		return ""
	}
	return fmt.Sprintf("write in %s: %v", dir, err)
}
