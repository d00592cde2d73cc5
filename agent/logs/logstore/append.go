package logstore

import (
	"cmp"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"sync"

	"github.com/meshswarm/meshswarm/agent/logs"
	"github.com/meshswarm/meshswarm/internal/durable"
	"github.com/meshswarm/meshswarm/internal/lazyregexp"
)

// Append adds the lines of r to the series with an ID, and returns when they are on the disk. That takes two syncs, so
// collect lines before you call it. The first call for an ID records the source. A line with an earlier time than its
// predecessor gets that one's time; a text is cut at logs.MaxText, and its newlines become spaces.
//
// After an error of r, the lines before it are kept. After any other error, Position tells which were.
func (s *Store) Append(id string, source logs.Source, r logs.Reader) error {
	if !s.Keeps() {
		return nil
	}
	done, err := s.beginWrite()
	if err != nil {
		return err
	}
	defer done()
	sr := s.hold(origin{id, source})
	sr.appending.Lock()
	defer sr.appending.Unlock()
	a := &appender{store: s, series: sr, position: s.Position(id), buffers: bufferPool.Get().(*buffers)}
	defer bufferPool.Put(a.buffers)
	a.text = a.text[:0]
	for {
		l, readErr := r.Next()
		if readErr == nil {
			err = a.add(l)
		} else {
			err = a.commit()
		}
		if err != nil {
			a.abandon()
			s.noteResult(err)
			return fmt.Errorf("keep logs: %w", err)
		}
		if readErr == io.EOF {
			return nil
		}
		if readErr != nil {
			return readErr
		}
	}
}

// hold returns the series of an origin, which it creates if necessary, and keeps it in memory until Release.
func (s *Store) hold(o origin) *series {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.series[o.Series] == nil {
		s.series[o.Series] = &series{origin: o}
	}
	sr := s.series[o.Series]
	sr.held = true
	return sr
}

// noteResult records the result of a write, and logs when writes begin or cease to fail.
func (s *Store) noteResult(err error) {
	s.mu.Lock()
	failed := s.failure != nil
	s.failure = err
	s.mu.Unlock()
	switch {
	case err != nil && !failed:
		s.cfg.Logger.Warn("logs cannot be kept", "err", err)
	case err == nil && failed:
		s.cfg.Logger.Info("logs are kept again")
	}
}

// buffers hold one frame.
type buffers struct{ text, packed []byte }

var bufferPool = sync.Pool{New: func() any { return new(buffers) }}

// appender is one call of Append.
type appender struct {
	store    *Store
	series   *series
	position logs.Position
	clock    clock

	// The frame that has not been written yet.
	*buffers
	index index

	// The open file, and what its header will say. segment is nil between two files.
	segment *segment
	file    *os.File
	extent  extent
	isNew   bool
	// maxSize is the size at which the file ends.
	maxSize int64
}

func (a *appender) add(l logs.Line) error {
	next := a.position
	next.Advance(&l)
	at := l.Time.UnixNano()
	if a.segment != nil && !a.fits(a.extent, at) {
		if err := a.commit(); err != nil {
			return err
		}
	}
	if a.segment == nil {
		if err := a.open(at); err != nil {
			return err
		}
	}
	if len(a.text) == 0 {
		a.index = index{first: at}
	}
	a.position, a.text = next, a.clock.appendLine(a.text, l)
	a.index.last, a.index.hasGap = at, a.index.hasGap || l.Stream == logs.Gap
	if len(a.text) < frameText {
		return nil
	}
	return a.writeFrame()
}

// fits reports whether a segment can take a line with this time. Only whole segments are deleted, so each may cover
// only a small fraction of the budget's size and age.
func (a *appender) fits(e extent, at int64) bool {
	return e.Size < a.maxSize && at-e.First < int64(a.store.cfg.Age/segmentsPerAge) && !e.Protected
}

// open opens the series' last segment if it has room for a line with this time, and otherwise a new one.
func (a *appender) open(at int64) (err error) {
	s, sr := a.store, a.series
	if a.maxSize, err = s.admit(); err != nil {
		return err
	}
	s.mu.Lock()
	last := sr.lastSegment()
	a.isNew = last == nil || last.Number+1 != sr.next || !a.fits(last.extent, at)
	if a.isNew {
		last = &segment{series: sr, name: fileName(sr.origin, sr.next), First: at, Number: sr.next}
	}
	a.segment, a.extent, last.busy = last, last.extent, true
	s.mu.Unlock()
	if a.isNew {
		return a.create()
	}
	a.file, err = os.OpenFile(s.path(last.name), os.O_WRONLY, 0)
	if errors.Is(err, os.ErrNotExist) { // a user has deleted it
		s.drop(last)
		return a.open(at)
	}
	return err
}

func (sr *series) lastSegment() *segment {
	if len(sr.segments) == 0 {
		return nil
	}
	return sr.segments[len(sr.segments)-1]
}

var unsafeInName = lazyregexp.New(`[^a-zA-Z0-9_-]`)

// fileName returns the name of a segment's file. It begins with the service's name, for users who read the files. The
// Store ignores the names, and reads the headers.
func fileName(o origin, number uint32) string {
	sum := sha256.Sum256([]byte(o.Series))
	service := unsafeInName.ReplaceAllString(cmp.Or(o.Source.Service, "none"), "_")
	return fmt.Sprintf("%.64s.%x.%06d%s", service, sum[:10], number, suffix)
}

func (a *appender) create() (err error) {
	text, _ := json.Marshal(a.series.origin) // strings and numbers
	if len(text) > maxOrigin {
		return fmt.Errorf("the description of a log has more than %d bytes", maxOrigin)
	}
	if err := os.Mkdir(a.store.cfg.Dir, 0o700); err != nil && !errors.Is(err, os.ErrExist) {
		return err
	}
	a.file, err = os.OpenFile(a.store.path(a.segment.name), os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}
	a.segment.start = int64(fixedSize + len(text))
	a.extent.Size = a.segment.start
	_, err = a.file.Write(append(encodeFixed(a.extent, a.segment.start), text...))
	return err
}

func (a *appender) writeFrame() error {
	if len(a.text) == 0 {
		return nil
	}
	a.packed = encoder().EncodeAll(a.text, slices.Grow(a.packed[:0], indexSize)[:indexSize])
	a.index.size = uint32(len(a.packed) - indexSize)
	a.index.put(a.packed)
	if _, err := a.file.WriteAt(a.packed, a.extent.Size); err != nil {
		return err
	}
	a.text = a.text[:0]
	a.extent.Size += int64(len(a.packed))
	a.extent.Last = a.index.last
	a.extent.Same = a.position.Same
	a.extent.Lines = a.position.Lines
	return nil
}

// commit makes the lines so far durable and visible, and closes their file.
func (a *appender) commit() error {
	if a.segment == nil {
		return nil
	}
	if err := a.writeFrame(); err != nil {
		return err
	}
	if err := durable.SyncData(a.file); err != nil {
		return err
	}
	if a.isNew { // before the next write, which would give the file system's journal something to commit again
		if err := durable.SyncDir(a.store.cfg.Dir); err != nil {
			return err
		}
	}
	if err := writeExtent(a.file, a.extent, a.segment.start); err != nil {
		return err
	}
	_ = a.file.Close() // it is synced
	a.publish()
	a.segment, a.file = nil, nil
	a.store.noteResult(nil)
	a.store.trimIfFull()
	return nil
}

func writeExtent(f *os.File, e extent, start int64) error {
	if _, err := f.WriteAt(encodeFixed(e, start), 0); err != nil {
		return err
	}
	return durable.SyncData(f)
}

func (a *appender) publish() {
	s, sr := a.store, a.series
	s.mu.Lock()
	defer s.mu.Unlock()
	if a.isNew {
		sr.segments, sr.next = append(sr.segments, a.segment), sr.next+1
	}
	a.segment.extent, a.segment.busy, sr.position = a.extent, false, a.position
	close(s.appended)
	s.appended = make(chan struct{})
}

// abandon undoes what was written since the last commit, as far as the disk allows.
func (a *appender) abandon() {
	if a.segment == nil {
		return
	}
	switch {
	case a.file == nil:
	case a.isNew:
		_ = os.Remove(a.file.Name())
	case writeExtent(a.file, a.segment.extent, a.segment.start) == nil:
		_ = a.file.Truncate(a.segment.Size)
	}
	_ = a.file.Close()
	a.store.mu.Lock()
	defer a.store.mu.Unlock()
	a.segment.busy = false
}

// Protect marks the last two segments of a series as the log of a first crash. When the budget is full, other logs of
// the same version of the service are deleted first (weigher.victim).
func (s *Store) Protect(id string) error {
	done, err := s.beginWrite()
	if err != nil {
		return err
	}
	defer done()
	s.mu.Lock()
	sr := s.series[id]
	s.mu.Unlock()
	if sr == nil {
		return nil
	}
	sr.appending.Lock()
	defer sr.appending.Unlock()
	s.mu.Lock()
	end := slices.Clone(sr.segments[max(0, len(sr.segments)-2):]) // the last one may have only a few lines
	s.mu.Unlock()
	for _, seg := range end {
		err = errors.Join(err, s.protect(seg))
	}
	return err
}

// protect marks one segment, in memory and in its header. The caller holds the series' appending lock, which makes it
// the only writer of the segment's extent.
func (s *Store) protect(seg *segment) error {
	if seg.Protected {
		return nil
	}
	s.mu.Lock()
	seg.Protected = true
	s.mu.Unlock()
	f, err := os.OpenFile(s.path(seg.name), os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	defer f.Close()
	return writeExtent(f, seg.extent, seg.start)
}
