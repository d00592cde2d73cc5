package snapshot

import (
	"context"
	"errors"
	"fmt"
)

// Restore sends a snapshot to sink as one pass. names maps the volumes that are wanted to the names that they get; nil
// means all, as they are. Every block is verified. The error names the file of a damaged one, and End is not called.
func Restore(ctx context.Context, src Source, id string, names map[string]string, sink Sink) error {
	h, from, done, err := src.open(ctx, id)
	if err != nil {
		return err
	}
	defer done()
	for name := range names {
		if !h.Has(name) {
			return fmt.Errorf("volume %s in snapshot %s: %w", name, id, ErrNotFound)
		}
	}
	err = restore(h, from, names, sink)
	if errors.Is(err, ErrDamaged) { // the holder prunes off-site without knowing about readers
		headers, failed := src.Snapshots(ctx)
		if _, gone := findHeader(headers, id); failed == nil && gone != nil {
			return fmt.Errorf("%w: retention has removed it while it was read; choose one that is kept longer", gone)
		}
	}
	if err != nil {
		return fmt.Errorf("snapshot %s: %w", id, err)
	}
	return sink.End()
}

// restore is Restore without the end of the pass.
func restore(h *Header, from feed, names map[string]string, sink Sink) error {
	r := &restorer{sink: sink, names: names}
	r.queue = readAhead{feed: from, open: openBlock, visit: r.send}
	defer r.queue.close()

	if err := walk(h, from, r.take); err != nil {
		return err
	}
	return r.queue.flush()
}

// restorer queues the items that a sink wants, and sends them when their blocks have arrived.
type restorer struct {
	sink  Sink
	names map[string]string
	queue readAhead

	// file is the last entry that was taken, or nil if its blocks are not wanted.
	file *Entry
	// bare counts the entries since the last one whose blocks the sink needs.
	bare int
	// at follows what is sent.
	at cursor
}

func (r *restorer) take(it item) error {
	e := it.entry
	if e == nil {
		if r.file == nil {
			return nil
		}
		return r.queue.add(it, r.file.BlockLen(it.index))
	}

	r.file = nil
	if !r.rename(e) {
		return nil
	}

	r.bare++
	if Needs(r.sink, e.Path) {
		r.file = e
		r.bare = 0
	}
	if err := r.queue.add(it, 0); err != nil || r.bare < batchSize {
		return err
	}

	// The sink may have all that it needs. It can end the pass only when it sees these entries.
	r.bare = 0
	return r.queue.flush()
}

// rename gives an entry its volume's new name, and reports whether the volume is wanted.
func (r *restorer) rename(e *Entry) bool {
	if r.names == nil {
		return true
	}

	old := e.Volume()
	name, isWanted := r.names[old]
	e.Path = name + e.Path[len(old):]
	if e.Type == HardLink {
		e.Link = name + e.Link[len(old):]
	}
	return isWanted
}

func (r *restorer) send(it item, b block) error {
	if it.entry != nil {
		if err := r.at.enter(it.entry); err != nil {
			return err
		}
		return r.sink.Entry(it.entry)
	}

	if err := r.at.block(it.index, len(b.data)); err != nil {
		return err
	}
	return r.sink.Block(it.index, b.data)
}
