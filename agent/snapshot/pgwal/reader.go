package pgwal

import (
	"errors"
	"fmt"
	"io/fs"
	"math"
	"os"
)

// batchSize is the size above which a Batch takes no further record.
const batchSize = 4 << 20

var (
	// ErrNotRunning means that no server accepts writes in the directory at the moment, or that it is just copying a
	// template.
	ErrNotRunning = errors.New("PostgreSQL is not running")
	// ErrEnded is wrapped by the error of a Reader that cannot go on. Later WAL needs a new copy of the directory.
	ErrEnded = errors.New("the WAL does not continue")

	// PostgreSQL replays the copy of a template by copying the template's present files. If later WAL has changed
	// those, and the replay is interrupted, the second replay damages the new database.
	errTemplate  = fmt.Errorf("%w: a database was copied from a template", ErrEnded)
	errElsewhere = errors.New("pg_wal is not inside the data directory")
)

// Reader follows the WAL of one data directory. It is for one goroutine.
type Reader struct {
	dir   *os.Root
	files *segments
	// control holds the values that Open has read, except that checkpoint is kept up to date.
	control control
	// next is the WAL position after the last record that was read, and last is the position of that record.
	next, last uint64
	ended      error
	buffer     []byte
}

// Batch is a contiguous part of the WAL, byte for byte as in its files.
type Batch struct {
	// LSN is the position of Data. It is beyond the end of the last batch if the server has skipped the rest of a file.
	LSN     uint64
	Data    []byte
	Records int
	// More is set if the batch may not reach the present end of the WAL.
	More bool
}

// Open returns a Reader for the WAL that is written from now on. Errors other than ErrNotRunning say why the WAL cannot
// be followed, for users. The caller keeps dir open until it has closed the Reader.
func Open(dir *os.Root) (*Reader, error) {
	if _, err := dir.Lstat("postmaster.pid"); errors.Is(err, fs.ErrNotExist) {
		return nil, ErrNotRunning
	}
	c, err := readControl(dir)
	switch {
	case err != nil:
		return nil, err
	case c.state == stateStandby:
		return nil, errors.New("the database is a standby")
	case c.state != stateProduction || c.promoted:
		return nil, ErrNotRunning
	case c.minimal:
		return nil, errors.New("wal_level is minimal, so not every change is in the WAL: set it to replica")
	}
	if err := checkLayout(dir); err != nil {
		return nil, err
	}
	files := &segments{dir: dir, timeline: c.timeline, size: c.segmentSize, open: map[uint64]*os.File{}}
	r := &Reader{dir: dir, files: files, control: c, next: c.redo}
	if err := r.skipToEnd(); err != nil {
		r.Close()
		return nil, err
	}
	return r, nil
}

// skipToEnd reads the WAL that a replay of the present files would begin with.
func (r *Reader) skipToEnd() error {
	for more := true; more; {
		b, err := r.records()
		if err != nil {
			return err
		}
		if errors.Is(r.ended, errTemplate) { // the server makes a checkpoint before it commits the new database
			return ErrNotRunning
		}
		more = b.More
		r.ended = nil // a shutdown or tablespace record from before Open does not end the Reader
	}
	if r.last == 0 {
		return errElsewhere
	}
	return nil
}

// Close closes the files of the WAL.
func (r *Reader) Close() { r.files.closeBefore(math.MaxUint64) }

// Timeline returns the timeline of the WAL, for use with Segment.
func (r *Reader) Timeline() uint32 { return r.control.timeline }

// SegmentSize returns the size of a WAL file in bytes, for use with Segment.
func (r *Reader) SegmentSize() uint64 { return r.control.segmentSize }

// Read returns the records that were written since the last call, which may be none. Data is valid until the next call.
// After an error, the Reader is of no use.
func (r *Reader) Read() (Batch, error) {
	if r.ended != nil {
		return Batch{}, r.ended
	}
	// Read the control file first, so that the record of its checkpoint is already in the WAL.
	now, err := readControl(r.dir)
	if err != nil {
		return Batch{}, fmt.Errorf("%w: %w", ErrEnded, err)
	}
	if was := r.control; now.system != was.system || now.timeline != was.timeline || now.checkpoint < was.checkpoint {
		return Batch{}, fmt.Errorf("%w: the database was replaced", ErrEnded)
	}
	r.control.checkpoint = now.checkpoint
	b, err := r.records()
	switch {
	case err != nil:
		return Batch{}, err
	case b.More:
	case now.state != stateProduction:
		r.ended = fmt.Errorf("%w: %w", ErrEnded, ErrNotRunning)
		b.More = true
	case r.next <= now.checkpoint:
		r.ended = fmt.Errorf("%w: a part of it was removed before it was read", ErrEnded)
		b.More = true
	}
	return b, nil
}

// records reads the valid records from r.next on.
func (r *Reader) records() (Batch, error) {
	if cap(r.buffer) > 4*batchSize {
		r.buffer = nil
	}
	w := &window{files: r.files, control: &r.control, start: r.next, data: r.buffer[:0]}
	b, end := Batch{LSN: r.next}, r.next
	for !b.More {
		rec, ok := w.record(r.next)
		followsLast := r.last == 0 || rec.previous == r.last
		if !ok || !followsLast {
			break
		}
		r.last, r.next = rec.start, rec.end
		if rec.manager == managerTablespace { // a replay would look for its directory
			r.ended = fmt.Errorf("%w: a tablespace was created or dropped", ErrEnded)
		} else if rec.is(managerDatabase, infoFileCopy) {
			r.ended = errTemplate
		}
		if r.ended != nil {
			b.More = true
			break
		}
		end = rec.end
		b.Records++
		b.More = end-b.LSN >= batchSize
		switch {
		case rec.is(managerXLog, infoShutdown): // such a record precedes each start, even after a crash
			r.ended = fmt.Errorf("%w: PostgreSQL has stopped or restarted", ErrEnded)
			b.More = true
		case rec.is(managerXLog, infoSwitch):
			r.next = roundUp(rec.end, r.control.segmentSize)
			b.More = true
		}
	}
	r.files.closeBefore(r.next)
	r.buffer = w.data
	b.Data = w.data[:end-b.LSN]
	return b, w.err
}
