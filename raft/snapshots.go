package raft

import (
	"bufio"
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"sync/atomic"

	hraft "github.com/hashicorp/raft"
)

// chunkSize is how much of a snapshot is sealed at once.
const chunkSize = 64 << 10

// errTruncated: a sealed snapshot ends before its last chunk.
var errTruncated = errors.New("sealed snapshot is truncated")

// sealedSnapshots seals the content of snapshots on their way to disk. A sealed snapshot is a sequence of chunks, each
// with chunkSize bytes of content and the sealer's overhead; the last one is shorter, perhaps empty. The seal of each
// chunk covers the snapshot's ID and head (index, term, managers), the chunk's number, and whether it is the last, so
// that chunks cannot be moved, dropped or mixed, and the head cannot be changed.
//
// Snapshots are sent to other managers unsealed (over mTLS), because each manager has its own key. A failure on disk
// stops this manager: hashicorp/raft would continue with an older snapshot.
type sealedSnapshots struct {
	inner    hraft.SnapshotStore
	sealer   Sealer
	failStop *failStop
	dir      string
	overhead int64
	// covered is the index of the newest snapshot.
	covered atomic.Uint64
}

func newSealedSnapshots(inner hraft.SnapshotStore, sealer Sealer, f *failStop, dir string) *sealedSnapshots {
	return &sealedSnapshots{
		inner:    inner,
		sealer:   sealer,
		failStop: f,
		dir:      dir,
		overhead: int64(len(sealer.Seal(nil, nil))),
	}
}

func (s *sealedSnapshots) fail(id, doing string, err error) error {
	return s.failStop.fail(filepath.Join(s.dir, id), doing, err)
}

// snapshotAD is the associated data of a snapshot: its ID and its head.
func snapshotAD(m *hraft.SnapshotMeta) []byte {
	sum := sha256.New()
	fmt.Fprintf(sum, "%d %d %d %q", m.Index, m.Term, m.ConfigurationIndex, m.ID)
	if m.Version != 1 { // in an older head hashicorp/raft reads the managers from another field
		fmt.Fprintf(sum, " version %d", m.Version)
	}
	for _, srv := range m.Configuration.Servers {
		fmt.Fprintf(sum, " %d %q %q", srv.Suffrage, srv.ID, srv.Address)
	}
	return sum.Sum([]byte("raft snapshot\x00"))
}

func chunkAD(snapshot []byte, n uint64, last bool) []byte {
	ad := binary.BigEndian.AppendUint64(bytes.Clone(snapshot), n)
	if last {
		return append(ad, 1)
	}
	return append(ad, 0)
}

func (s *sealedSnapshots) Create(v hraft.SnapshotVersion, index, term uint64, c hraft.Configuration, at uint64,
	t hraft.Transport) (hraft.SnapshotSink, error) {
	if err := s.failStop.Err(); err != nil {
		return nil, err
	}
	sink, err := s.inner.Create(v, index, term, c, at, t)
	if err != nil {
		return nil, s.fail("", "begin a snapshot", err)
	}
	meta := hraft.SnapshotMeta{
		Version:            v,
		ID:                 sink.ID(),
		Index:              index,
		Term:               term,
		Configuration:      c,
		ConfigurationIndex: at,
	}
	return &sealedSink{
		SnapshotSink: sink, sealer: s.sealer, ad: snapshotAD(&meta), buf: make([]byte, 0, chunkSize),
		failed: func(err error) error { return s.fail(sink.ID(), "write the snapshot", err) },
		done:   func() { s.covered.Store(max(s.covered.Load(), index)) },
	}, nil
}

func (s *sealedSnapshots) List() ([]*hraft.SnapshotMeta, error) {
	list, err := s.inner.List()
	if err != nil {
		return nil, s.fail("", "look for snapshots", err)
	}
	for i, m := range list {
		list[i] = s.content(m)
		s.covered.Store(max(s.covered.Load(), m.Index))
	}
	return list, nil
}

func (s *sealedSnapshots) Open(id string) (*hraft.SnapshotMeta, io.ReadCloser, error) {
	meta, r, err := s.inner.Open(id)
	if err != nil {
		if s.replaced(id) {
			return nil, nil, err
		}
		return nil, nil, s.fail(id, "open the snapshot", err)
	}
	return s.content(meta), &sealedReader{
		ad:     snapshotAD(meta),
		sealer: s.sealer,
		file:   r,
		in:     bufio.NewReader(r),
		frame:  make([]byte, chunkSize+s.overhead),
		failed: func(err error) error { return s.fail(id, "read the snapshot", err) },
	}, nil
}

// replaced reports whether a snapshot was removed because there are newer ones.
func (s *sealedSnapshots) replaced(id string) bool {
	list, err := s.inner.List()
	return err == nil && len(list) > 0 &&
		!slices.ContainsFunc(list, func(m *hraft.SnapshotMeta) bool { return m.ID == id })
}

// content returns the metadata with the size of the content instead of that of the file: a reader gets that many bytes.
func (s *sealedSnapshots) content(m *hraft.SnapshotMeta) *hraft.SnapshotMeta {
	c := *m
	chunks := m.Size/(chunkSize+s.overhead) + 1
	c.Size = max(0, m.Size-chunks*s.overhead)
	return &c
}

type sealedSink struct {
	hraft.SnapshotSink
	sealer Sealer
	ad     []byte
	buf    []byte
	n      uint64
	ended  bool
	failed func(error) error // handles errors of the disk
	done   func()
}

func (s *sealedSink) Write(p []byte) (int, error) {
	written := 0
	for len(p) > 0 {
		if len(s.buf) == chunkSize {
			if err := s.flush(innerChunk); err != nil {
				return written, err
			}
		}
		take := min(len(p), chunkSize-len(s.buf))
		s.buf = append(s.buf, p[:take]...)
		p = p[take:]
		written += take
	}
	return written, nil
}

// The arguments of flush.
const innerChunk, lastChunk = false, true

func (s *sealedSink) flush(last bool) error {
	if _, err := s.SnapshotSink.Write(s.sealer.Seal(chunkAD(s.ad, s.n, last), s.buf)); err != nil {
		return s.failed(err)
	}
	s.n++
	s.buf = s.buf[:0]
	return nil
}

func (s *sealedSink) Close() error {
	if s.ended {
		return nil
	}
	s.ended = true
	// The last chunk is always shorter than the others, and thereby recognized.
	if len(s.buf) == chunkSize {
		if err := s.flush(innerChunk); err != nil {
			return errors.Join(err, s.SnapshotSink.Cancel())
		}
	}
	if err := s.flush(lastChunk); err != nil {
		return errors.Join(err, s.SnapshotSink.Cancel())
	}
	if err := s.SnapshotSink.Close(); err != nil {
		return s.failed(err)
	}
	s.done()
	return nil
}

func (s *sealedSink) Cancel() error {
	s.ended = true
	return s.SnapshotSink.Cancel()
}

type sealedReader struct {
	ad     []byte
	sealer Sealer
	failed func(error) error
	file   io.Closer
	in     io.Reader
	frame  []byte
	n      uint64
	rest   []byte // decrypted and not yet read
	last   bool
	err    error
}

func (s *sealedReader) Read(p []byte) (int, error) {
	for len(s.rest) == 0 {
		if s.err != nil {
			return 0, s.err
		}
		if s.last {
			return 0, io.EOF
		}
		s.rest, s.err = s.next()
		if s.err != nil {
			s.err = s.failed(s.err)
		}
	}
	n := copy(p, s.rest)
	s.rest = s.rest[n:]
	return n, nil
}

func (s *sealedReader) next() ([]byte, error) {
	n, err := io.ReadFull(s.in, s.frame)
	switch {
	case errors.Is(err, io.ErrUnexpectedEOF):
		s.last = true
	case errors.Is(err, io.EOF):
		return nil, errTruncated
	case err != nil:
		return nil, fmt.Errorf("read sealed snapshot: %w", err)
	}
	plain, err := s.sealer.Open(chunkAD(s.ad, s.n, s.last), s.frame[:n])
	if err != nil {
		return nil, fmt.Errorf("open chunk %d of snapshot: %w", s.n, err)
	}
	s.n++
	return plain, nil
}

func (s *sealedReader) Close() error { return s.file.Close() }
