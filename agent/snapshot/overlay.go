package snapshot

import (
	"context"
	"fmt"
	"time"

	"github.com/meshswarm/meshswarm/agent/snapshot/pgwal"
)

// ShortWAL is the error of an Overlay that has found a gap or damage. It wraps ErrDamaged.
type ShortWAL struct {
	// Valid is how far the WAL can be replayed.
	Valid WALPoint
}

func (e ShortWAL) Error() string {
	if e.Valid.Time.IsZero() {
		return "its WAL is damaged or missing"
	}
	return "its WAL is damaged or missing after " + e.Valid.Time.Format(time.RFC3339)
}

// Unwrap returns ErrDamaged.
func (ShortWAL) Unwrap() error { return ErrDamaged }

// Overlay returns a Sink for the pass that Restore sends of h, with the same names. It passes everything on to sink,
// and writes the WAL up to a point into the files of pg_wal. PostgreSQL replays it when it starts, as after a crash.
//
// Within a run, a position of the WAL always has the same bytes, so it does not matter that the first chunks repeat
// what the snapshot has.
func (w *WAL) Overlay(ctx context.Context, h *Header, to WALPoint, names map[string]string, sink Sink) Sink {
	if h.WAL == nil || to.Index <= h.WAL.Index {
		return sink
	}
	start := *h.WAL
	if volume := volumeOf(start.Dir); names != nil {
		if names[volume] == "" {
			return sink
		}
		start.Dir = names[volume] + start.Dir[len(volume):]
	}
	return &overlay{
		Sink: sink, start: start, next: start.Index, end: to.Index, block: make([]byte, BlockSize),
		read: func(index int64) ([]chunk, error) { return w.from(ctx, start.Run, index) },
	}
}

// overlay merges two streams that are both in the order of the WAL: the files of a pass, and the chunks of a run.
type overlay struct {
	Sink
	start WALStart
	// read uses the context of Overlay, which a Sink's methods cannot take.
	read      func(index int64) ([]chunk, error)
	next, end int64
	queue     []chunk
	valid     WALPoint
	// data is what is left of the current chunk, at the position lsn.
	data []byte
	lsn  uint64

	// like is the entry of pg_control, whose owner and mode new files get.
	like Entry
	// While patching is set, the last entry is the file of the WAL that begins at base.
	patching bool
	base     uint64
	block    []byte
}

// pending reports whether there is WAL left to write, and makes it the current data.
func (o *overlay) pending() (bool, error) {
	for len(o.data) == 0 && o.next < o.end {
		if len(o.queue) == 0 {
			var err error
			if o.queue, err = o.read(o.next); err != nil {
				return false, err
			} else if len(o.queue) == 0 {
				return false, ShortWAL{o.valid}
			}
		}
		c := o.queue[0]
		data, err := c.data()
		if err != nil {
			return false, ShortWAL{o.valid}
		}
		if len(data) > 0 {
			if c.lsn() < o.lsn || c.lsn() > 1<<63 {
				return false, ShortWAL{o.valid}
			}
			o.data, o.lsn = data, c.lsn()
		}
		o.queue = o.queue[1:]
		o.next++
		o.valid = c.end()
	}
	return len(o.data) > 0, nil
}

// segment returns the path of the file for the current data.
func (o *overlay) segment() string {
	return o.start.Dir + "/" + pgwal.Segment(o.start.Timeline, o.start.SegmentSize, o.lsn)
}

// begin sends the entry of the WAL file in which the current data belongs, and starts patching its blocks.
func (o *overlay) begin(e *Entry) error {
	o.patching, o.base = true, o.lsn-o.lsn%o.start.SegmentSize
	return o.Sink.Entry(e)
}

// patch sends a block of the current file, with the WAL that belongs into it.
func (o *overlay) patch(index int64, old []byte) error {
	clear(o.block[copy(o.block, old):])
	from := o.base + uint64(index)*BlockSize
	for {
		more, err := o.pending()
		if err != nil {
			return err
		} else if !more || o.lsn >= from+BlockSize {
			return o.Sink.Block(index, o.block)
		}
		n := copy(o.block[o.lsn-from:], o.data)
		o.data, o.lsn = o.data[n:], o.lsn+uint64(n)
	}
}

// fillHoles sends the WAL of the current file that lies before an offset, in blocks that the snapshot lacks.
func (o *overlay) fillHoles(before uint64) error {
	for o.patching {
		if more, err := o.pending(); !more || o.lsn >= o.base+before {
			return err
		}
		if err := o.patch(int64((o.lsn-o.base)/BlockSize), nil); err != nil {
			return err
		}
	}
	return nil
}

// addBefore completes the current file, and adds the files that the snapshot lacks before a path; with "", all of them.
func (o *overlay) addBefore(path string) error {
	for {
		if err := o.fillHoles(o.start.SegmentSize); err != nil {
			return err
		}
		o.patching = false
		if more, err := o.pending(); !more {
			return err
		}
		if path != "" && ComparePaths(o.segment(), path) >= 0 {
			return nil
		}
		if o.like.Type != File {
			return damaged("the snapshot has no database in %.200q", o.start.Dir)
		}
		if err := o.begin(&Entry{
			Path: o.segment(), Type: File, Size: int64(o.start.SegmentSize),
			Mode: o.like.Mode, UID: o.like.UID, GID: o.like.GID, ModTime: o.valid.Time,
		}); err != nil {
			return err
		}
	}
}

// Entry implements Sink.
func (o *overlay) Entry(e *Entry) error {
	if err := o.addBefore(e.Path); err != nil {
		return err
	}
	switch {
	case e.Path == o.start.Dir+"/global/pg_control":
		o.like = Entry{Type: e.Type, Mode: e.Mode, UID: e.UID, GID: e.GID}
	case len(o.data) == 0 || e.Path != o.segment():
	case e.Type != File || uint64(e.Size) != o.start.SegmentSize:
		return fmt.Errorf("%.200q is not a file of the WAL: %w", e.Path, ShortWAL{})
	default:
		return o.begin(e)
	}
	return o.Sink.Entry(e)
}

// Block implements Sink.
func (o *overlay) Block(index int64, data []byte) error {
	if !o.patching {
		return o.Sink.Block(index, data)
	}
	if err := o.fillHoles(uint64(index) * BlockSize); err != nil {
		return err
	}
	return o.patch(index, data)
}

// End implements Sink.
func (o *overlay) End() error {
	if err := o.addBefore(""); err != nil {
		return err
	}
	return o.Sink.End()
}
