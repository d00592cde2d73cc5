package snapshot

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
)

// Writer makes a snapshot from a parent and any number of passes. It is a Sink. Blocks go into packs at once; the rest
// of each pass goes to a scratch file, and Commit merges those onto the parent's manifest.
type Writer struct {
	repo   *Repository
	parent *Header
	// These use the context of NewWriter, which a Sink's methods cannot take.
	feed   feed
	add    func(data []byte) (Hash, error)
	finish func(*Header) error
	has    func(Hash) bool

	scratch *os.File
	release func()
	out     *itemWriter
	ends    []int64 // of the passes in scratch
	at      cursor
	changed int64
	err     error
}

// NewWriter starts a snapshot in a node's repository. The first pass has the changes since the snapshot with the ID
// parent, or everything if that is empty. Other writers and Prune wait until Close.
//
// If NewWriter or Commit return ErrNotFound or ErrDamaged, the parent is of no use: start again without one. That
// stores only the blocks that are missing, which also repairs older snapshots.
func (r *Repository) NewWriter(ctx context.Context, parent string) (_ *Writer, err error) {
	if r.isOffSite() {
		return nil, errors.New("snapshots get off-site only by Copy")
	}
	if err := r.writing.enter(ctx); err != nil {
		return nil, err
	}
	defer func() {
		if err != nil {
			r.writing.leave()
		}
	}()
	headers, err := r.Snapshots(ctx)
	if err != nil {
		return nil, err
	}
	w := &Writer{repo: r}
	if parent != "" {
		if w.parent, err = findHeader(headers, parent); err != nil {
			return nil, err
		}
	}
	store, err := r.store(ctx, 0)
	if err != nil {
		return nil, err
	}
	p := &packer{store: store, fits: r.fits}
	w.has = p.has
	w.feed = store.feed(ctx)
	w.add = func(data []byte) (Hash, error) { return p.addData(ctx, data) }
	w.finish = func(h *Header) error {
		for _, older := range headers {
			h.Sequence = max(h.Sequence, older.Sequence+1)
		}
		if err := p.flush(ctx); err != nil {
			return err
		}
		return r.writeHeader(ctx, h)
	}
	if err := makeDir(r.dir); err != nil {
		return nil, err
	}
	if w.scratch, w.release, err = scratchFile(r.dir); err != nil {
		return nil, err
	}
	w.out = newItemWriter(w.scratch)
	return w, nil
}

// note records an item unless there is an error, and remembers the first error.
func (w *Writer) note(it item, err error) error {
	if w.err == nil {
		w.err = err
		if err == nil {
			w.err = w.out.write(it)
		}
	}
	return w.err
}

// Entry implements Sink.
func (w *Writer) Entry(e *Entry) error {
	if ComparePaths(w.at.entry.Path, e.Path) >= 0 {
		return w.note(item{}, damaged("%.200q is out of order", e.Path))
	}
	return w.note(item{entry: e}, w.at.enter(e))
}

// Block implements Sink.
func (w *Writer) Block(index int64, data []byte) error {
	if err := w.at.block(index, len(data)); err != nil {
		return w.note(item{}, err)
	}
	w.changed += int64(len(data))
	h, err := w.add(data)
	return w.note(item{index: index, hash: h}, err)
}

// Hole implements Sink.
func (w *Writer) Hole(index, count int64) error {
	return w.note(item{index: index, holes: count}, w.at.span(index, count))
}

// End implements Sink.
func (w *Writer) End() error {
	if w.err == nil {
		w.err = w.out.end()
	}
	if w.err == nil {
		var end int64
		end, w.err = w.scratch.Seek(0, io.SeekCurrent)
		w.ends, w.at = append(w.ends, end), cursor{}
	}
	return w.err
}

// Commit stores the snapshot durably, and returns its complete header. h must list exactly the volumes that the parent
// and the passes leave.
func (w *Writer) Commit(h Header) (Header, error) {
	if w.err == nil && (w.out.begun || len(w.ends) == 0) {
		w.err = errors.New("the last pass has not ended")
	}
	if w.err != nil {
		return Header{}, w.err
	}
	w.err = errors.New("the snapshot has been committed")
	h.Version = Version
	h.ID = randomName(6)
	h.Set = w.repo.set
	h.Changed = w.changed
	h.Root = nil
	h.Time, h.Sequence = h.Time.UTC(), h.Time.UnixMilli()
	if err := w.writeManifest(&h); err != nil {
		return Header{}, fmt.Errorf("write the manifest: %w", err)
	}
	if err := w.finish(&h); err != nil {
		return Header{}, err
	}
	return h, nil
}

// Close ends the Writer. Without a Commit, the next sweep of Prune frees what it has stored.
func (w *Writer) Close() {
	if w.release != nil {
		w.release()
		w.release, w.err = nil, os.ErrClosed
		w.repo.writing.leave()
	}
}

// writeManifest merges the passes onto the parent's manifest, stores the result, and sets h.Root, Files and Size.
func (w *Writer) writeManifest(h *Header) error {
	list := &chunker{emit: func(data []byte) error {
		hash, err := w.add(data)
		h.Root = append(h.Root, hash)
		return err
	}}
	manifest := &chunker{emit: func(data []byte) error {
		hash, err := w.add(data)
		if err == nil {
			_, err = list.Write(hash[:])
		}
		return err
	}}
	out, t := newItemWriter(manifest), tree{volumes: h.Volumes}
	emit := func(it item) error {
		if err := t.check(it); err != nil {
			return err
		}
		if it.entry == nil && !w.has(it.hash) {
			return fmt.Errorf("%q: %w", t.at.entry.Path, missingBlock(it.hash))
		}
		return out.write(it)
	}

	var passes []func() (item, error)
	var start int64
	for _, end := range w.ends {
		passes = append(passes, newItemReader(io.NewSectionReader(w.scratch, start, end-start)).item)
		start = end
	}

	take, finish := mergeAll(passes, emit)
	if w.parent != nil {
		if err := walk(w.parent, w.feed, take); err != nil {
			return err
		}
	}
	for _, step := range []func() error{finish, t.end, out.end, manifest.flush, list.flush} {
		if err := step(); err != nil {
			return err
		}
	}
	h.Files, h.Size = t.files, t.size
	return nil
}
