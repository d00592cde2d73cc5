package snapshot

import (
	"context"
	"errors"
	"fmt"
	"slices"
)

// Restore sends a snapshot to sink as one pass. names maps the volumes that are wanted to the names that they get; nil
// means all, as they are. Every block is verified. The error names the file of a damaged one, and End is not called.
func Restore(ctx context.Context, src Source, id string, names map[string]string, sink Sink) error {
	h, read, done, err := src.open(ctx, id)
	if err != nil {
		return err
	}
	defer done()
	for name := range names {
		if !h.Has(name) {
			return fmt.Errorf("volume %s in snapshot %s: %w", name, id, ErrNotFound)
		}
	}
	r := restorer{read: read, sink: sink, names: names}
	if err = walk(h, read, r.take); err == nil {
		err = r.flush()
	}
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

// restorer queues items, so that their blocks can be read together.
type restorer struct {
	read  readFunc
	sink  Sink
	names map[string]string

	// skip is set in a volume that is not wanted, and bare in a file whose blocks the sink does not need.
	skip, bare bool
	queue      []item
	hashes     []Hash
	at         cursor
}

func (r *restorer) take(it item) error {
	if e := it.entry; e != nil && r.names != nil {
		old := e.Volume()
		name, wanted := r.names[old]
		r.skip = !wanted
		e.Path = name + e.Path[len(old):]
		if e.Type == HardLink {
			e.Link = name + e.Link[len(old):]
		}
	}
	if it.entry != nil && !r.skip {
		r.bare = !Needs(r.sink, it.entry.Path)
	}
	isUnneededBlock := r.bare && it.entry == nil
	if r.skip || isUnneededBlock {
		return nil
	}
	r.queue = append(r.queue, it)
	if it.entry == nil {
		r.hashes = append(r.hashes, it.hash)
	}
	if len(r.queue) < batchSize {
		return nil
	}
	return r.flush()
}

func (r *restorer) flush() error {
	blocks, err := r.read(r.hashes, openBlock)
	if missing, ok := errors.AsType[missingError](err); ok {
		path := r.at.entry.Path
		for _, it := range r.queue[:max(0, slices.IndexFunc(r.queue, func(it item) bool {
			return it.hash == missing.hash
		}))] {
			if it.entry != nil {
				path = it.entry.Path
			}
		}
		return fmt.Errorf("%q: %w", path, err)
	}
	for _, it := range r.queue {
		switch {
		case err != nil:
		case it.entry != nil:
			if err = r.at.enter(it.entry); err == nil {
				err = r.sink.Entry(it.entry)
			}
		default:
			if err = r.at.block(it.index, len(blocks[0].data)); err == nil {
				err = r.sink.Block(it.index, blocks[0].data)
			}
			blocks = blocks[1:]
		}
	}
	r.queue, r.hashes = r.queue[:0], r.hashes[:0]
	return err
}
