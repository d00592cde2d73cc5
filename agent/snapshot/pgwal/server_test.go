package pgwal

import (
	"hash/crc32"
	"math"
	"os"
	"path/filepath"
	"slices"
	"testing"
)

const testSegment, testPage = 1 << 20, 8 << 10

// server writes a data directory as PostgreSQL would. integration/replication tests the real one.
type server struct {
	t   testing.TB
	dir string
	control
	version uint32
	// end is the position after the last record, and last that of its beginning.
	end, last uint64
}

func check(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// newServer returns one that has just started.
func newServer(t testing.TB) *server {
	s := &server{
		t: t, dir: t.TempDir(), version: 1300, end: 1<<32 - testSegment,
		system: 7, state: stateProduction, timeline: 1, pageSize: testPage, segmentSize: testSegment,
	}
	for _, name := range []string{"global", "pg_wal", "pg_tblspc"} {
		check(t, os.Mkdir(s.path(name), 0o700))
	}
	check(t, os.WriteFile(s.path("postmaster.pid"), nil, 0o600))
	s.checkpointAs(infoShutdown)
	return s
}

func (s *server) path(name string) string { return filepath.Join(s.dir, name) }

func (s *server) open() (*Reader, error) {
	root, err := os.OpenRoot(s.dir)
	check(s.t, err)
	s.t.Cleanup(func() { root.Close() })
	r, err := Open(root)
	if err == nil {
		s.t.Cleanup(r.Close)
	}
	return r, err
}

func (s *server) controlFile() []byte {
	b := make([]byte, 8<<10)
	le.PutUint64(b, s.system)
	le.PutUint32(b[8:], s.version)
	le.PutUint32(b[16:], s.state)
	le.PutUint64(b[32:], s.checkpoint)
	le.PutUint64(b[40:], s.redo)
	le.PutUint32(b[48:], s.timeline)
	if s.promoted {
		le.PutUint64(b[136:], s.end)
	}
	if !s.minimal {
		le.PutUint32(b[172:], 1)
	}
	le.PutUint64(b[208:], math.Float64bits(floatFormat))
	le.PutUint32(b[224:], testPage)
	le.PutUint32(b[228:], testSegment)
	at := 288
	if s.version >= 1800 {
		at = 292
	}
	if s.version >= 1900 {
		b = slices.Insert(b, 224, 32, 0, 0, 0)       // slru_pages_per_segment
		b = slices.Insert(b, 64, make([]byte, 8)...) // logicalDecodingEnabled
		at = 304
	}
	le.PutUint32(b[at:], crc32.Checksum(b[:at], castagnoli))
	return b
}

func (s *server) save() {
	check(s.t, os.WriteFile(s.path("global/pg_control"), s.controlFile(), 0o600))
}

func (s *server) checkpointAs(info byte) {
	s.add(managerXLog, info, make([]byte, 90))
	s.checkpoint, s.redo = s.last, s.last
	s.save()
}

// encode returns the bytes that a record adds to the WAL, with the headers of the pages that it enters.
func (s *server) encode(manager, info byte, body []byte) (out []byte, start uint64) {
	rest := make([]byte, recordHeader, recordHeader+len(body))
	le.PutUint32(rest, uint32(recordHeader+len(body)))
	le.PutUint64(rest[8:], s.last)
	rest[16], rest[17] = info, manager
	le.PutUint32(rest[20:], crc32.Update(crc32.Checksum(body, castagnoli), castagnoli, rest[:20]))
	for rest = append(rest, body...); len(rest) > 0; {
		if at := s.end + uint64(len(out)); at%testPage == 0 {
			h := make([]byte, longHeader)
			le.PutUint64(h[8:], at)
			if start != 0 {
				le.PutUint16(h[2:], flagContinues)
				le.PutUint32(h[16:], uint32(len(rest)))
			}
			le.PutUint64(h[24:], s.system)
			if at%testSegment != 0 {
				h = h[:pageHeader]
			}
			out = append(out, h...)
		}
		at := s.end + uint64(len(out))
		if start == 0 {
			start = at
		}
		n := min(len(rest), int(testPage-at%testPage))
		out, rest = append(out, rest[:n]...), rest[n:]
	}
	return append(out, make([]byte, -len(out)&(alignment-1))...), start
}

// add writes a record, and returns what it has added to the WAL.
func (s *server) add(manager, info byte, body []byte) []byte {
	data, start := s.encode(manager, info, body)
	s.write(s.end, data)
	s.last, s.end = start, s.end+uint64(len(data))
	return data
}

// commit adds an ordinary record.
func (s *server) commit(size int) []byte {
	body := make([]byte, size)
	for i := range body {
		body[i] = byte(i + size)
	}
	return s.add(1, 0, body)
}

func (s *server) segment(lsn uint64) string { return s.path(Segment(s.timeline, testSegment, lsn)) }

func (s *server) write(lsn uint64, data []byte) {
	for len(data) > 0 {
		f, err := os.OpenFile(s.segment(lsn), os.O_CREATE|os.O_WRONLY, 0o600)
		check(s.t, err)
		check(s.t, f.Truncate(testSegment))
		n := min(uint64(len(data)), testSegment-lsn%testSegment)
		_, err = f.WriteAt(data[:n], int64(lsn%testSegment))
		check(s.t, err)
		check(s.t, f.Close())
		lsn, data = lsn+n, data[n:]
	}
}
