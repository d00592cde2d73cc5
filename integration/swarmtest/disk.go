package swarmtest

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/meshswarm/meshswarm/agent/snapshot"
	"github.com/meshswarm/meshswarm/agent/volume"
	"github.com/meshswarm/meshswarm/agent/volume/disk"
)

// freeSpace is the room on each machine's disk.
const freeSpace = 100 << 30

// memoryDisk has a machine's volumes and directories, and implements volume.Disk.
type memoryDisk struct {
	fault   *Fault
	changed func() // the list of volumes
	// paths has the path of the machine for each name that stands for one.
	paths map[string]string
	*files
}

// files is what a memoryDisk shares with the results of its WithPaths.
type files struct {
	mu          sync.Mutex
	volumes     map[string]*memoryVolume
	directories map[string]*directory     // by path
	scanned     map[string]string         // the directory.id that last had files, by path
	sealed      map[string][]memoryVolume // by tag
	pauses      map[string]int            // by Mount.Source
}

// memoryVolume is a volume with one file.
type memoryVolume struct {
	disk.Volume
	File    string
	created time.Time
	taken   time.Time // when it arrived, or a task last got it
	path    string    // of the machine, if the volume only stands for that
	// isForeign is set from its arrival until a task gets it. The node cannot compare it with its seed before that.
	isForeign bool
}

func newMemoryDisk(fault *Fault, changed func()) *memoryDisk {
	return &memoryDisk{fault: fault, changed: changed, files: &files{
		volumes:     map[string]*memoryVolume{},
		directories: map[string]*directory{},
		scanned:     map[string]string{},
		sealed:      map[string][]memoryVolume{},
		pauses:      map[string]int{},
	}}
}

func (d *memoryDisk) WithPaths(paths map[string]string) volume.Disk {
	view := *d
	view.paths = paths
	return &view
}

// source returns the Mount.Source of a set's member.
func (d *memoryDisk) source(name string) string { return cmp.Or(d.paths[name], name) }

// use calls f under the lock, once the disk has answered.
func (d *memoryDisk) use(ctx context.Context, f func() error) error {
	if err := d.fault.pass(ctx); err != nil {
		return err
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	return f()
}

// fileLocked returns the file of a volume or directory, or nil if there is no such source.
func (d *memoryDisk) fileLocked(source string) *string {
	if v := d.volumes[source]; v != nil {
		return &v.File
	}
	if dir := d.directories[source]; dir != nil {
		return &dir.file
	}
	return nil
}

// write replaces the file of a volume or directory, unless the disk does not work.
func (d *memoryDisk) write(source string, next func(old string) string) (ok bool) {
	c, _ := d.fault.get()
	d.mu.Lock()
	defer d.mu.Unlock()

	file := d.fileLocked(source)
	if file == nil || c.stalled || c.cut {
		return false
	}

	*file = next(*file)
	return true
}

// isPaused reports whether a container with these mounts is paused.
func (d *memoryDisk) isPaused(mounts []Mount) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return slices.ContainsFunc(mounts, func(m Mount) bool { return d.pauses[m.Source] > 0 })
}

// content returns the file of a volume or directory, whatever the disk's condition is.
func (d *memoryDisk) content(source string) string {
	d.mu.Lock()
	defer d.mu.Unlock()
	if file := d.fileLocked(source); file != nil {
		return *file
	}
	return ""
}

func (d *memoryDisk) remove(ctx context.Context, name string) error {
	defer d.changed()
	return d.use(ctx, func() error {
		delete(d.volumes, name)
		return nil
	})
}

func (d *memoryDisk) read(ctx context.Context, names []string) (found []memoryVolume, err error) {
	err = d.use(ctx, func() error {
		for _, name := range names {
			file := d.fileLocked(d.source(name))
			switch {
			case file == nil:
				return fmt.Errorf("volume %s: %w", name, disk.ErrNoVolume)
			case d.paths[name] != "":
				found = append(found, memoryVolume{Name: name, File: *file})
			default:
				found = append(found, *d.volumes[name])
			}
		}
		return nil
	})
	return found, err
}

func (d *memoryDisk) Describe(ctx context.Context, names []string) (described []disk.Volume, _ error) {
	found, err := d.read(ctx, names)
	for _, v := range found {
		described = append(described, disk.Volume{Name: v.Name, Labels: maps.Clone(v.Labels)})
	}
	return described, err
}

func (d *memoryDisk) Capture(ctx context.Context, o disk.CaptureOptions, sink snapshot.Sink) (disk.Captured, error) {
	if o.BeforePause != nil {
		o.BeforePause(snapshot.Postgres{})
	}
	err := d.Scan(ctx, o.Volumes, sink)
	return disk.Captured{Time: time.Now()}, err
}

func (d *memoryDisk) Scan(ctx context.Context, names []string, sink snapshot.Sink) error {
	found, err := d.read(ctx, names)
	if err != nil {
		return err
	}
	for _, v := range found {
		if err := d.checkSameRoot(d.paths[v.Name]); err != nil {
			return err
		}
		if err := v.send(sink); err != nil {
			return err
		}
	}
	return sink.End()
}

func (v memoryVolume) send(sink snapshot.Sink) error {
	root := snapshot.Entry{Path: v.Name, Type: snapshot.Dir, ModTime: time.Unix(1, 0)}
	if err := sink.Entry(&root); err != nil || v.File == "" {
		return err
	}
	file := snapshot.Entry{Path: v.Name + "/file", Type: snapshot.File, Size: int64(len(v.File)), ModTime: root.ModTime}
	if err := sink.Entry(&file); err != nil {
		return err
	}
	return sink.Block(0, []byte(v.File))
}

func (d *memoryDisk) Pause(_ context.Context, names []string) (resume func(), _ error) {
	add := func(n int) {
		d.mu.Lock()
		defer d.mu.Unlock()
		for _, name := range names {
			d.pauses[d.source(name)] += n
		}
	}
	add(1)
	return func() { add(-1) }, nil
}

func (d *memoryDisk) OpenWAL(context.Context, []string) (volume.WALReader, error) {
	return nil, errNeedsLab
}

// startCodecs writes and reads a snapshot. Package snapshot keeps one compressor for the whole process, whose channels
// must not belong to the bubble of the first test.
func startCodecs(ctx context.Context, dir string) error {
	const name = "volume"
	repository := snapshot.OpenDir(dir, "set")
	w, err := repository.NewWriter(ctx, "")
	if err != nil {
		return err
	}
	defer w.Close()
	v := memoryVolume{Name: name, File: fmt.Sprintf("%4096s", "compressible")}
	if err := errors.Join(v.send(w), w.End()); err != nil {
		return err
	}
	h, err := w.Commit(snapshot.Header{Epoch: 1, Time: time.Now(), Volumes: []snapshot.Volume{{Name: name}}})
	if err != nil {
		return err
	}
	return snapshot.Restore(ctx, repository, h.ID, map[string]string{name: name}, &incoming{})
}
