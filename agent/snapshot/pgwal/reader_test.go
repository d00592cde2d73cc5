package pgwal

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"os"
	"strings"
	"syscall"
	"testing"
)

const infoOnlineCheckpoint = 0x10

// drain returns all that a Reader has, with the position of the last batch that had data.
func drain(r *Reader) (data []byte, lsn uint64, err error) {
	for {
		b, err := r.Read()
		if len(b.Data) > 0 {
			data, lsn = append(data, b.Data...), b.LSN
		}
		if err != nil || !b.More {
			return data, lsn, err
		}
	}
}

func wantRead(t *testing.T, r *Reader, want []byte) (lsn uint64) {
	t.Helper()
	got, lsn, err := drain(r)
	if err != nil || !bytes.Equal(got, want) {
		t.Fatalf("read %d bytes (%v), want %d", len(got), err, len(want))
	}
	return lsn
}

// Records of any size arrive whole and once, over pages, segments, and the 4 GiB at which the files' names change.
func TestFollow(t *testing.T) {
	random, s := rand.New(rand.NewPCG(1, 2)), newServer(t)
	s.commit(100) // it is in any copy that is made later
	r, err := s.open()
	check(t, err)
	for round := range 60 {
		var want []byte
		for range random.IntN(4) {
			sizes := []int{40, testPage, 3 * testPage, testSegment}
			want = append(want, s.commit(random.IntN(sizes[random.IntN(len(sizes))]))...)
		}
		if left := int(testPage - s.end%testPage); round%2 == 0 && left > 64 { // the next header is split, or not there
			want = append(want, s.commit(left-recordHeader-8*random.IntN(3))...)
		}
		if round == 30 {
			want = append(want, s.commit(2*batchSize)...)
		}
		// The server writes a record in parts.
		body := bytes.Repeat([]byte{1}, 1+random.IntN(2*testPage))
		next, _ := s.encode(1, 0, body)
		s.write(s.end, next[:random.IntN(len(next)-alignment)])
		wantRead(t, r, want)
		at := s.end
		if lsn := wantRead(t, r, s.add(1, 0, body)); lsn != at {
			t.Fatalf("the batch is at %x, want %x", lsn, at)
		}
	}
}

func TestSwitchAndRecycling(t *testing.T) {
	s := newServer(t)
	r, err := s.open()
	check(t, err)
	first := s.end
	wantRead(t, r, append(s.commit(100), s.add(managerXLog, infoSwitch, nil)...))
	s.end = roundUp(s.end, testSegment)
	check(t, os.Rename(s.segment(first), s.segment(s.end)))
	wantRead(t, r, nil)
	at := s.end
	if lsn := wantRead(t, r, s.commit(10)); lsn != at {
		t.Errorf("the batch is at %x, want %x", lsn, at)
	}
}

func TestCheckpointAfterSwitch(t *testing.T) {
	s := newServer(t)
	r, err := s.open()
	check(t, err)
	first := s.end
	want := append(s.commit(100), s.add(managerXLog, infoSwitch, nil)...)
	s.end = roundUp(s.end, testSegment)
	want = append(want, s.add(managerXLog, infoOnlineCheckpoint, nil)...)
	s.checkpoint = s.last
	s.save()
	check(t, os.Rename(s.segment(first), s.segment(s.end+testSegment)))
	wantRead(t, r, want)
	if len(r.files.open) != 1 {
		t.Errorf("%d files are open", len(r.files.open))
	}
}

// No Reader begins while a replay would meet the copy of a template.
func TestOpenAfterTemplate(t *testing.T) {
	s := newServer(t)
	s.commit(10)
	began := s.last
	s.add(managerDatabase, infoFileCopy, nil)
	s.checkpointAs(infoOnlineCheckpoint)
	s.redo = began // that checkpoint was under way
	s.save()
	if _, err := s.open(); !errors.Is(err, ErrNotRunning) {
		t.Errorf("got %v, want to wait", err)
	}
	s.checkpointAs(infoOnlineCheckpoint)
	_, err := s.open()
	check(t, err)
}

func TestEnds(t *testing.T) {
	for name, c := range map[string]struct {
		event func(s *server) (lastWAL []byte)
		why   string
	}{
		"a restart": {func(s *server) []byte {
			defer s.commit(10)
			return append(s.commit(10), s.add(managerXLog, infoShutdown, nil)...)
		}, "restarted"},
		"a crash": {func(s *server) []byte {
			s.state = 4
			s.save()
			return s.commit(10)
		}, "not running"},
		"a tablespace": {func(s *server) []byte {
			defer s.add(managerTablespace, 0, nil)
			return s.commit(10)
		}, "tablespace"},
		"a copy of a template": {func(s *server) []byte {
			defer s.add(managerDatabase, infoFileCopy, nil)
			return s.add(managerDatabase, 0x10, nil) // the strategy wal_log, or a drop up to version 14
		}, "template"},
		"a segment is recycled too early": {func(s *server) []byte {
			unread := s.end + testSegment
			s.commit(2 * testSegment)
			s.checkpointAs(infoOnlineCheckpoint)
			check(s.t, os.Remove(s.segment(unread)))
			return nil
		}, "removed"},
		"a record of another history": {func(s *server) []byte {
			s.last += alignment
			s.checkpointAs(infoOnlineCheckpoint)
			return nil
		}, "removed"},
		"another database": {func(s *server) []byte { s.system++; s.save(); return nil }, "replaced"},
		"another timeline": {func(s *server) []byte { s.timeline++; s.save(); return nil }, "replaced"},
		"an older state":   {func(s *server) []byte { s.checkpoint -= testPage; s.save(); return nil }, "replaced"},
	} {
		t.Run(name, func(t *testing.T) {
			s := newServer(t)
			r, err := s.open()
			check(t, err)
			want := c.event(s)
			got, _, err := drain(r)
			if !bytes.Equal(got, want) || !errors.Is(err, ErrEnded) || !strings.Contains(err.Error(), c.why) {
				t.Errorf("read %d bytes, and then: %v; want %d, and %q", len(got), err, len(want), c.why)
			}
		})
	}
}

func TestOpen(t *testing.T) {
	for name, c := range map[string]struct {
		change func(s *server) error
		why    string
	}{
		"version 18":     {func(s *server) error { s.version = 1800; return nil }, ""},
		"version 11":     {func(s *server) error { s.version = 1100; return nil }, "12 to 19"},
		"version 19":     {func(s *server) error { s.version = 1902; return nil }, ""},
		"version 20":     {func(s *server) error { s.version = 2000; return nil }, "12 to 19"},
		"minimal in 19":  {func(s *server) error { s.version, s.minimal = 1902, true; return nil }, "wal_level"},
		"promoted in 19": {func(s *server) error { s.version, s.promoted = 1902, true; return nil }, "not running"},
		"stopped":        {func(s *server) error { s.state = 1; return nil }, "not running"},
		"a base backup":  {func(s *server) error { return os.Remove(s.path("postmaster.pid")) }, "not running"},
		"just promoted":  {func(s *server) error { s.promoted = true; return nil }, "not running"},
		"standby":        {func(s *server) error { s.state = stateStandby; return nil }, "standby"},
		"minimal":        {func(s *server) error { s.minimal = true; return nil }, "wal_level"},
		"tablespace":     {func(s *server) error { return os.Symlink("/fast", s.path("pg_tblspc/1")) }, "tablespace"},
		"pg_wal is a link": {func(s *server) error {
			return errors.Join(os.Rename(s.path("pg_wal"), s.path("wal")), os.Symlink("wal", s.path("pg_wal")))
		}, "not inside"},
		"pg_wal is a mount point": {func(s *server) error { return os.Remove(s.segment(s.last)) }, "not inside"},
		"a pipe": {func(s *server) error {
			return errors.Join(os.Remove(s.segment(s.last)), syscall.Mkfifo(s.segment(s.last), 0o600))
		}, "pg_wal/"},
	} {
		t.Run(name, func(t *testing.T) {
			s := newServer(t)
			check(t, c.change(s))
			s.save()
			_, err := s.open()
			if (err == nil) != (c.why == "") || (err != nil && !strings.Contains(err.Error(), c.why)) {
				t.Errorf("got %v, want %q", err, c.why)
			}
		})
	}
}

func TestTornControl(t *testing.T) {
	b := newServer(t).controlFile()[:512]
	b[100]++
	if _, err := parseControl(b); !errors.Is(err, errChecksum) {
		t.Errorf("got %v", err)
	}
}

// FuzzRead: whatever the files have, a batch is a prefix of what follows the last record.
//
//test:tags fuzzed
func FuzzRead(f *testing.F) {
	seed := newServer(f)
	f.Add(seed.controlFile()[:300], append(seed.commit(10), seed.commit(testPage)...))
	f.Add([]byte{}, []byte{0xff, 0xff, 0xff, 0xff})
	f.Fuzz(func(t *testing.T, control, wal []byte) {
		_, _ = parseControl(control)
		s := newServer(t)
		r, err := s.open()
		check(t, err)
		s.write(s.end, wal)
		if b, _ := r.Read(); !bytes.HasPrefix(append(wal, make([]byte, len(b.Data))...), b.Data) {
			t.Errorf("read %x", b.Data)
		}
	})
}
