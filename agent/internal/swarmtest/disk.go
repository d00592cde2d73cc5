package swarmtest

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/meshswarm/meshswarm/agent/internal/volume"
	"github.com/meshswarm/meshswarm/agent/internal/volume/disk"
	"github.com/meshswarm/meshswarm/internal/snapshot"
	"github.com/meshswarm/meshswarm/raft/state"
)

// memoryDisk has a machine's volumes, and implements volume.Disk.
type memoryDisk struct {
	fault   *Fault
	changed func() // the list of volumes

	mu      sync.Mutex
	volumes map[string]*memoryVolume
	sealed  map[string][]memoryVolume // by tag
	pauses  map[string]int            // by volume
}

// memoryVolume is a volume with one file.
type memoryVolume struct {
	disk.Volume
	File    string
	created time.Time
}

func newMemoryDisk(fault *Fault, changed func()) *memoryDisk {
	return &memoryDisk{
		fault: fault, changed: changed,
		volumes: map[string]*memoryVolume{}, sealed: map[string][]memoryVolume{}, pauses: map[string]int{},
	}
}

// use calls f under the lock, once the disk has answered.
func (d *memoryDisk) use(ctx context.Context, f func() error) error {
	if err := d.fault.pass(ctx); err != nil {
		return err
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	return f()
}

// mount creates the volumes that a task lacks.
func (d *memoryDisk) mount(names []string, t state.Task) error {
	defer d.changed()
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, name := range names {
		for _, hidden := range d.sealed {
			if slices.ContainsFunc(hidden, func(v memoryVolume) bool { return v.Name == name }) {
				return fmt.Errorf("volume %s is incomplete", name)
			}
		}
		if d.volumes[name] == nil {
			labels := map[string]string{state.LabelService: t.ServiceName, state.LabelSlot: strconv.Itoa(t.Slot)}
			d.volumes[name] = &memoryVolume{Volume: disk.Volume{Name: name, Labels: labels}, created: time.Now()}
		}
	}
	return nil
}

// write replaces a volume's file, unless its writers are paused or the disk does not work.
func (d *memoryDisk) write(name, content string) (old string, ok bool) {
	c, _ := d.fault.get()
	d.mu.Lock()
	defer d.mu.Unlock()
	v, works := d.volumes[name], !c.stalled && !c.cut
	if v == nil || d.pauses[name] > 0 || !works {
		return "", false
	}
	old, v.File = v.File, content
	return old, true
}

// content returns a volume's file, whatever the disk's condition is.
func (d *memoryDisk) content(name string) string {
	d.mu.Lock()
	defer d.mu.Unlock()
	if v := d.volumes[name]; v != nil {
		return v.File
	}
	return ""
}

// createEmpty creates a volume for a user, unless it exists.
func (d *memoryDisk) createEmpty(ctx context.Context, name string) (state.VolumeAnswer, error) {
	if err := d.fault.pass(ctx); err != nil {
		return state.VolumeAnswer{}, err
	}
	var created state.EngineVolume
	created.Name, created.Driver = name, "local"
	return state.VolumeAnswer{Volumes: []state.EngineVolume{created}}, d.mount([]string{name}, state.Task{})
}

func (d *memoryDisk) list() []state.Volume {
	d.mu.Lock()
	defer d.mu.Unlock()
	list := []state.Volume{}
	for _, name := range slices.Sorted(maps.Keys(d.volumes)) {
		v := d.volumes[name]
		slot, _ := strconv.Atoi(v.Labels[state.LabelSlot])
		list = append(list,
			state.Volume{Name: name, Service: v.Labels[state.LabelService], Slot: slot, Created: v.created.UTC()})
	}
	return list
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
			if d.volumes[name] == nil {
				return fmt.Errorf("volume %s: %w", name, disk.ErrNoVolume)
			}
			found = append(found, *d.volumes[name])
		}
		return nil
	})
	return found, err
}

func (d *memoryDisk) Describe(ctx context.Context, names []string) (described []disk.Volume, _ error) {
	found, err := d.read(ctx, names)
	for _, v := range found {
		described = append(described, v.Volume)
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
			d.pauses[name] += n
		}
	}
	add(1)
	return func() { add(-1) }, nil
}

func (d *memoryDisk) WithPaths(map[string]string) volume.Disk { return d }

func (d *memoryDisk) Hiding(context.Context, []string) ([]disk.Hidden, error) { return nil, nil }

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
	v := memoryVolume{Volume: disk.Volume{Name: name}, File: fmt.Sprintf("%4096s", "compressible")}
	if err := errors.Join(v.send(w), w.End()); err != nil {
		return err
	}
	h, err := w.Commit(snapshot.Header{Epoch: 1, Time: time.Now(), Volumes: []snapshot.Volume{{Name: name}}})
	if err != nil {
		return err
	}
	return snapshot.Restore(ctx, repository, h.ID, map[string]string{name: name}, &incoming{})
}
