package disk

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"

	cerrdefs "github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/filters"
	"github.com/docker/docker/api/types/volume"

	"github.com/meshswarm/meshswarm/agent/snapshot"
	"github.com/meshswarm/meshswarm/agent/volume/copier"
	"github.com/meshswarm/meshswarm/internal/durable"
	"github.com/meshswarm/meshswarm/internal/jsonfile"
	"github.com/meshswarm/meshswarm/internal/wakeup"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

// ErrExists is wrapped by the error for a new volume whose name is taken.
var ErrExists = reason.Errorf("exists already")

// errSealed means that the volumes of a tag are whole already.
var errSealed = reason.Errorf("a whole copy %w", ErrExists)

// mark is the file that records volumes as incomplete. It is written before they are created.
type mark struct {
	Tag     string   `json:"tag"`
	Volumes []string `json:"volumes"`
	// Token is also a label of the volumes. A volume without it belongs to somebody else, whatever its name.
	Token string `json:"token"`
	// Sealed says that they are whole, and wait for Commit or Discard.
	Sealed bool `json:"sealed,omitempty"`
	// Paths are the paths of the machine that are filled with them. Publishing is set once their files may have begun
	// to leave their stages.
	Paths      []stagedPath `json:"paths,omitempty"`
	Publishing bool         `json:"publishing,omitempty"`
}

func (d *Disk) markPath(tag string) string {
	return filepath.Join(d.cfg.Dir, marksDir, fmt.Sprintf("%x.json", sha256.Sum256([]byte(tag))))
}

// mark returns the mark of a tag; nil if there is none.
func (d *Disk) mark(tag string) (m *mark, err error) {
	if err = jsonfile.Read(d.markPath(tag), &m); errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	return m, err
}

func (d *Disk) marks() (all []mark) {
	dir := filepath.Join(d.cfg.Dir, marksDir)
	entries, _ := os.ReadDir(dir)
	for _, e := range entries {
		var m mark
		path := filepath.Join(dir, e.Name())
		err := jsonfile.Read(path, &m)
		if err == nil && path == d.markPath(m.Tag) {
			all = append(all, m)
		}
	}
	return all
}

func (d *Disk) removeMark(tag string) error {
	defer d.cfg.Changed()
	if err := os.Remove(d.markPath(tag)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return durable.SyncDir(filepath.Dir(d.markPath(tag)))
}

// Incomplete returns the names of the volumes that are being filled, or wait for Commit.
func (d *Disk) Incomplete() (names []string) {
	for _, m := range d.marks() {
		names = append(names, m.Volumes...)
	}
	return names
}

func (d *Disk) isIncomplete(name string) bool { return slices.Contains(d.Incomplete(), name) }

// Sealed returns the tags whose volumes wait for Commit or Discard.
func (d *Disk) Sealed() (tags []string) {
	for _, m := range d.marks() {
		if m.Sealed {
			tags = append(tags, m.Tag)
		}
	}
	return tags
}

// Incoming is the snapshot.Sink that fills new volumes. It leaves out the other volumes of a stream. A pass is on the
// disk when End returns.
type Incoming struct {
	disk   *Disk
	mark   mark
	cancel context.CancelCauseFunc
	closed chan struct{}

	process *process // nil once it has been closed
	// wait returns the copier's answer for the pass under way, which goes through out to pipe.
	wait   func() (copier.Result, error)
	pipe   *os.File
	out    *snapshot.Encoder
	skip   bool     // the last entry is of another volume
	whole  bool     // the last pass has ended
	roots  []string // the volumes for which an entry has arrived
	result copier.Result
}

// claim makes the caller the only one that works on a tag, until it calls release. It cancels the previous claimant,
// and waits for it to release the tag.
func (d *Disk) claim(ctx context.Context, tag string) (context.Context, *Incoming, error) {
	ctx, cancel := context.WithCancelCause(ctx)
	in := &Incoming{disk: d, mark: mark{Tag: tag}, cancel: cancel, closed: make(chan struct{})}
	for {
		other := in.tryClaim()
		if other == nil {
			return ctx, in, nil
		}
		other.cancel(reason.Errorf("this copy has been given up"))
		select {
		case <-other.closed:
		case <-ctx.Done():
			return nil, nil, context.Cause(ctx)
		}
	}
}

func (in *Incoming) tryClaim() (other *Incoming) {
	in.disk.mu.Lock()
	defer in.disk.mu.Unlock()
	other = in.disk.incoming[in.mark.Tag]
	if other == nil {
		in.disk.incoming[in.mark.Tag] = in
	}
	return other
}

func (in *Incoming) release() {
	in.cancel(nil)
	in.disk.mu.Lock()
	defer in.disk.mu.Unlock()
	if in.disk.incoming[in.mark.Tag] == in {
		delete(in.disk.incoming, in.mark.Tag)
		close(in.closed)
	}
}

// Create creates incomplete volumes, which are filled until ctx ends. tag names them together, and replaces an
// unfinished attempt with the same tag. It fails with ErrExists rather than touch a volume that exists. The caller
// calls Close.
func (d *Disk) Create(ctx context.Context, tag string, volumes []Volume) (*Incoming, error) {
	_, in, err := d.create(ctx, tag, volumes)
	return in, err
}

// create is Create, and also returns a context that ends when the volumes are closed or given up.
func (d *Disk) create(ctx context.Context, tag string, volumes []Volume) (context.Context, *Incoming, error) {
	ctx, in, err := d.claim(ctx, tag)
	if err != nil {
		return nil, nil, err
	}
	if volumes, err = in.create(ctx, volumes); err == nil {
		in.process, err = d.start(ctx, volumes, readWrite)
	}
	if err != nil {
		_ = in.Close() // Run tries again
		return nil, nil, err
	}
	conn := in.process.conn
	context.AfterFunc(ctx, func() { _ = conn.Close() })
	in.wait = func() (copier.Result, error) { return in.process.result(ctx) }
	return ctx, in, nil
}

// create prepares volumes and paths, and returns those that are to be filled. It first discards an unsealed attempt
// with the same tag.
func (in *Incoming) create(ctx context.Context, volumes []Volume) ([]Volume, error) {
	d := in.disk
	old, err := d.mark(in.mark.Tag)
	if err != nil {
		return nil, err
	}
	if old != nil && old.Sealed {
		return nil, errSealed
	}
	if err := d.discard(ctx, old); err != nil {
		return nil, err
	}

	fill, paths, err := d.planStages(ctx, volumes)
	if err != nil {
		return nil, err
	}
	inEngine := slices.DeleteFunc(slices.Clone(fill), func(v Volume) bool { return v.stage != "" })
	return fill, in.createMarked(ctx, inEngine, paths)
}

// createMarked writes the mark, and then creates the empty volumes.
func (in *Incoming) createMarked(ctx context.Context, volumes []Volume, paths []stagedPath) error {
	d, m := in.disk, mark{Tag: in.mark.Tag, Token: rand.Text(), Paths: paths}
	for _, v := range volumes {
		if err := d.helpers.MakeRoom(ctx, v.Name); err != nil {
			return err
		}
		inEngine, _, err := d.helpers.Locate(ctx, v.Name)
		if err != nil {
			return err
		}
		found, err := d.api.VolumeInspect(ctx, inEngine)
		if err == nil && found.Name == inEngine {
			found.Name = v.Name
			return d.exists(found)
		} else if err != nil && !cerrdefs.IsNotFound(err) {
			return reason.Errorf("inspect volume %s: %w", v.Name, err)
		}
		m.Volumes = append(m.Volumes, v.Name)
	}
	marks := filepath.Dir(d.markPath(m.Tag))
	if err := cmp.Or(os.MkdirAll(marks, 0o700), durable.SyncDir(d.cfg.Dir), durable.SyncDir(filepath.Dir(d.cfg.Dir)),
		durable.WriteJSON(d.markPath(m.Tag), m)); err != nil {
		return reason.Errorf("mark %s as incomplete: %w", m.what(), err)
	}
	in.mark.Token, in.mark.Volumes = m.Token, m.Volumes
	in.mark.Paths = m.Paths
	for _, v := range volumes {
		labels := map[string]string{}
		maps.Copy(labels, v.Labels)
		labels[labelFilled] = m.Token
		// An engine goes on with a request that is given up, and the volume could then appear without its mark.
		made, err := d.helpers.CreateIncomplete(context.WithoutCancel(ctx), v.Name, labels)
		if err != nil {
			return err
		}
		if made.Labels[labelFilled] != m.Token {
			return reason.Errorf("volume %s %w: something else has just created it", v.Name, ErrExists)
		}
	}
	return nil
}

func (d *Disk) exists(v volume.Volume) error {
	if d.isIncomplete(v.Name) {
		return reason.Errorf("volume %s %w, and is being filled", v.Name, ErrExists)
	}
	if node := v.Labels[state.LabelNode]; node != "" && node != d.cfg.NodeID {
		return reason.Errorf("volume %s %w in this node's container engine, where node %s has created it, and is "+
			"never overwritten: nodes that share an engine have the same volumes",
			v.Name, ErrExists, v.Labels[state.LabelHost])
	}
	return reason.Errorf("volume %s %w, and is never overwritten: choose another name", v.Name, ErrExists)
}

// write passes a part of a pass to the copier, and begins a pass if none is under way. If the write fails, it prefers
// the copier's error, which names the cause.
func (in *Incoming) write(part func() error) error {
	if in.pipe == nil {
		r, w, err := pipe()
		if err != nil {
			return err
		}
		in.pipe, in.out = w, snapshot.NewEncoder(w)
		in.whole = false
		err = in.process.request(copier.Request{Apply: true}, r)
		_ = r.Close()
		if err != nil {
			return err
		}
	}
	if err := part(); err != nil {
		_, why := in.wait()
		return cmp.Or(why, err)
	}
	return nil
}

// Entry implements snapshot.Sink.
func (in *Incoming) Entry(e *snapshot.Entry) error {
	in.skip = !slices.ContainsFunc(in.process.volumes, func(v copier.Volume) bool { return v.Name == e.Volume() })
	if in.skip {
		return nil
	}
	if !slices.Contains(in.roots, e.Volume()) {
		in.roots = append(in.roots, e.Volume())
	}
	return in.write(func() error { return in.out.Entry(e) })
}

// Block implements snapshot.Sink.
func (in *Incoming) Block(index int64, data []byte) error {
	if in.skip {
		return nil
	}
	return in.write(func() error { return in.out.Block(index, data) })
}

// Patch implements snapshot.Patcher.
func (in *Incoming) Patch(index int64, mask byte, pages []byte) error {
	if in.skip {
		return nil
	}
	return in.write(func() error { return in.out.Patch(index, mask, pages) })
}

// Hole implements snapshot.Sink.
func (in *Incoming) Hole(index, count int64) error {
	if in.skip {
		return nil
	}
	return in.write(func() error { return in.out.Hole(index, count) })
}

// End implements snapshot.Sink.
func (in *Incoming) End() error {
	err := in.write(func() error { return in.out.End() })
	if err == nil {
		in.result, err = in.wait()
	}
	_ = in.pipe.Close()
	in.pipe = nil
	in.whole = err == nil
	return err
}

// Note says which metadata this node could not keep; "" if it has kept all.
func (in *Incoming) Note() string {
	if in.result.Lost == "" {
		return ""
	}
	return "this node cannot keep " + in.result.Lost
}

func (in *Incoming) checkWhole() error {
	if !in.whole || len(in.roots) != len(in.mark.Volumes)+len(in.mark.Paths) {
		return reason.Errorf("not all of %s has arrived", in.mark.what())
	}
	return nil
}

// Seal records that the volumes are whole. They then outlast Close and a crash, and wait for Commit or Discard. It
// takes no more passes.
func (in *Incoming) Seal() error {
	if err := in.checkWhole(); err != nil {
		return err
	}
	sealed := in.mark
	sealed.Sealed = true
	if err := durable.WriteJSON(in.disk.markPath(sealed.Tag), sealed); err != nil {
		return reason.Errorf("mark %s as whole: %w", sealed.what(), err)
	}
	in.mark.Sealed = true
	if in.Note() != "" {
		in.disk.cfg.Logger.Warn("a copy is not exact", "volume", sealed.Volumes, "err", in.Note())
	}
	return in.Close()
}

// Close removes the volumes, unless they are sealed. It may be called again.
func (in *Incoming) Close() error {
	defer in.release()
	_ = in.pipe.Close()
	if in.process != nil {
		in.process.close()
		in.process = nil
	}
	m := in.mark
	in.mark.Token = ""
	if m.Token == "" || m.Sealed {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), callTimeout)
	defer cancel()
	err := in.disk.discard(ctx, &m)
	if err != nil {
		in.release()
		wakeup.Send(in.disk.wake)
	}
	return err
}

// Commit makes the sealed volumes of a tag ordinary ones. A tag that has none is no error.
func (d *Disk) Commit(ctx context.Context, tag string) error {
	m, err := d.mark(tag)
	if m == nil || err != nil {
		return err
	}
	if !m.Sealed {
		return reason.Errorf("the copy of %s is not whole", m.what())
	}
	return d.commit(ctx, m)
}

func (d *Disk) commit(ctx context.Context, m *mark) error {
	for _, name := range m.Volumes {
		if ours, err := d.marked(ctx, m, name); err != nil {
			return err
		} else if !ours {
			return reason.Errorf("%w: the copy of %s has been removed from the container engine", ErrNoVolume, name)
		}
	}
	if err := d.publish(ctx, m); err != nil {
		return err
	}
	return d.removeMark(m.Tag)
}

// marked reports whether the engine has the volume that was created for a mark.
func (d *Disk) marked(ctx context.Context, m *mark, name string) (bool, error) {
	v, err := d.api.VolumeInspect(ctx, name)
	if err != nil && !cerrdefs.IsNotFound(err) {
		return false, reason.Errorf("inspect volume %s: %w", name, err)
	}
	return err == nil && v.Labels[labelFilled] == m.Token, nil
}

// Discard removes the incomplete volumes of a tag, sealed or not. A tag that has none is no error.
func (d *Disk) Discard(ctx context.Context, tag string) error {
	ctx, in, err := d.claim(ctx, tag)
	if err != nil {
		return err
	}
	defer in.release()
	m, err := d.mark(tag)
	if err != nil {
		return err
	}
	return d.discard(ctx, m)
}

// discard removes the volumes of a mark, if it is not nil, and then the mark. The caller has claimed its tag.
func (d *Disk) discard(ctx context.Context, m *mark) error {
	if m == nil {
		return nil
	}
	if m.Sealed { // after a crash, the rest must not count as whole
		m.Sealed = false
		_ = durable.WriteJSON(d.markPath(m.Tag), m) // on a full disk, Commit notices the missing ones
	}
	for _, name := range m.Volumes {
		if ours, err := d.marked(ctx, m, name); err != nil {
			return err
		} else if !ours {
			continue
		}
		copiers, err := d.api.ContainerList(ctx, container.ListOptions{
			All: true, Filters: filters.NewArgs(filters.Arg("label", labelCopier), filters.Arg("volume", name)),
		})
		for _, c := range copiers {
			err = errors.Join(err, d.helpers.Stop(ctx, c.ID))
		}
		if err = errors.Join(err, d.api.VolumeRemove(ctx, name, false)); err != nil {
			return reason.Errorf("remove the incomplete volume %s: %w", name, err)
		}
	}
	if err := d.unstage(ctx, m); err != nil {
		return err
	}
	return d.removeMark(m.Tag)
}

// clearMarks removes the unsealed volumes that nobody fills.
func (d *Disk) clearMarks(ctx context.Context) (failed error) {
	for _, listed := range d.marks() {
		in := &Incoming{disk: d, mark: listed, cancel: func(error) {}, closed: make(chan struct{})}
		if listed.Sealed || in.tryClaim() != nil {
			continue
		}
		m, err := d.mark(listed.Tag)
		if m != nil && !m.Sealed {
			d.cfg.Logger.Info("removing volumes whose copy was interrupted", "volume", m.Volumes)
			err = d.discard(ctx, m)
		}
		in.release()
		failed = errors.Join(failed, err)
	}
	return failed
}
