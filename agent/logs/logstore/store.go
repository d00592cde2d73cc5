package logstore

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/meshswarm/meshswarm/agent/logs"
	"github.com/meshswarm/meshswarm/internal/ctxtime"
)

const (
	// DefaultAge is the default of Config.Age.
	DefaultAge = 30 * 24 * time.Hour
	// Off is the Config.Size of a Store that keeps nothing.
	Off = -1

	suffix    = ".zst"
	trimEvery = time.Minute
)

// Config configures a Store. Only Dir is required.
type Config struct {
	// Dir is created at the first write, in a directory that exists.
	Dir string
	// Size is the budget in bytes. The default is 1 GiB, or a twentieth of the disk if that is less.
	Size int64
	// Age is how long lines are kept.
	Age    time.Duration
	Logger *slog.Logger

	// Tests replace these.
	now   func() time.Time
	space func(dir string) (disk, error)
}

// Store is the logs of one node.
type Store struct {
	cfg  Config
	load func()
	// writing is held for reading by each change of a file, so that Close can wait for them.
	writing sync.RWMutex
	closed  bool

	mu     sync.Mutex
	series map[string]*series
	// failure is why the last write has failed; nil if it has not.
	failure error
	// appended is closed and replaced after each write.
	appended chan struct{}
}

// series is the log of one source. Store.mu guards the fields below appending.
type series struct {
	origin
	// appending is held during a change of the series' files.
	appending sync.Mutex

	segments []*segment // the oldest first
	position logs.Position
	// next is the number of the next segment.
	next uint32
	// held is set from an Append until Release. Meanwhile the position outlives the segments.
	held bool
}

// New returns a Store. It reads the directory at its first use.
func New(cfg Config) *Store {
	cfg.Age = cmp.Or(cfg.Age, DefaultAge)
	cfg.Logger = cmp.Or(cfg.Logger, slog.New(slog.DiscardHandler)).With("component", "logs")
	if cfg.now == nil {
		cfg.now = time.Now
	}
	if cfg.space == nil {
		cfg.space = diskOf
	}
	s := &Store{cfg: cfg, series: map[string]*series{}, appended: make(chan struct{})}
	s.load = sync.OnceFunc(s.readDir)
	return s
}

// Run deletes lines that have become too old, or whose space the disk needs, until ctx ends.
func (s *Store) Run(ctx context.Context) error {
	for {
		if done, err := s.beginWrite(); err == nil {
			s.trim()
			done()
		}
		if ctxtime.Sleep(ctx, trimEvery) != nil {
			return nil
		}
	}
}

// ErrClosed is the error of a write after Close.
var ErrClosed = errors.New("the store of logs is closed")

// Close waits for writes and refuses further ones, so that another process can use the directory.
func (s *Store) Close() {
	s.writing.Lock()
	defer s.writing.Unlock()
	s.closed = true
}

func (s *Store) beginWrite() (done func(), err error) {
	s.writing.RLock()
	if s.closed {
		s.writing.RUnlock()
		return nil, ErrClosed
	}
	s.load()
	return s.writing.RUnlock, nil
}

// Keeps reports whether the Store is meant to keep anything.
func (s *Store) Keeps() bool { return s.cfg.Size > Off }

// Failure returns why the last write has failed, or nil if it has succeeded. ErrDiskFull is one such error.
func (s *Store) Failure() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.failure
}

// Position returns the place after the last line that was appended to a series.
func (s *Store) Position(id string) logs.Position {
	s.load()
	s.mu.Lock()
	defer s.mu.Unlock()
	if sr := s.series[id]; sr != nil {
		return sr.position
	}
	return logs.Position{}
}

// Release says that a series gets no more lines. The Store forgets it when its last segment is deleted.
func (s *Store) Release(id string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if sr := s.series[id]; sr != nil {
		sr.held = false
		s.forgetIfEmptyLocked(sr)
	}
}

func (s *Store) forgetIfEmptyLocked(sr *series) {
	if !sr.held && len(sr.segments) == 0 {
		delete(s.series, sr.Series)
	}
}

func (s *Store) path(name string) string { return filepath.Join(s.cfg.Dir, name) }

// readDir reads the header of each file.
func (s *Store) readDir() {
	entries, err := os.ReadDir(s.cfg.Dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		s.cfg.Logger.Warn("read the kept logs", "err", err)
	}
	found := map[string]*series{}
	for _, entry := range entries {
		if !strings.HasSuffix(entry.Name(), suffix) {
			continue
		}
		seg, o, err := s.readSegment(entry.Name())
		if errors.Is(err, errDamaged) { // as after a power failure during its first write
			err = errors.Join(err, os.Remove(s.path(entry.Name())))
		}
		if err != nil {
			s.cfg.Logger.Warn("drop a file of the kept logs", "file", entry.Name(), "err", err)
			continue
		}
		if found[o.Series] == nil {
			found[o.Series] = &series{origin: o}
		}
		seg.series = found[o.Series]
		seg.series.segments = append(seg.series.segments, seg)
	}
	for _, sr := range found {
		slices.SortFunc(sr.segments, func(a, b *segment) int { return cmp.Compare(a.Number, b.Number) })
		last := sr.segments[len(sr.segments)-1]
		sr.position, sr.next = last.position(), last.Number+1
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.series = found
}

// readSegment reads a file's header, and cuts off what an interrupted write has left.
func (s *Store) readSegment(name string) (seg *segment, o origin, err error) {
	f, err := os.Open(s.path(name))
	if err != nil {
		return nil, o, err
	}
	defer f.Close()
	seg = &segment{name: name}
	if seg.extent, o, seg.start, err = readHeader(f); err != nil {
		return nil, o, err
	}
	if info, err := f.Stat(); err == nil && info.Size() > seg.Size {
		_ = os.Truncate(s.path(name), seg.Size) // the Store reads no further in any case
	}
	return seg, o, nil
}
