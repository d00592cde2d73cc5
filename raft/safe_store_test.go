package raft

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	hraft "github.com/hashicorp/raft"

	"github.com/meshswarm/meshswarm/internal/ctxtime"
	"github.com/meshswarm/meshswarm/internal/testing/bubbletest"
	"github.com/meshswarm/meshswarm/state"
)

// fault is the way in which one operation of the storage fails.
type fault string

const (
	full    fault = "no space"  // nothing is written
	short   fault = "short"     // a part is written, then there is no space
	broken  fault = "sync"      // the disk fails, and its content is unknown
	torn    fault = "structure" // bbolt panics
	garbled fault = "garbled"   // what is read is not what was written
	hanging fault = "hanging"
)

func (f fault) err() error {
	switch f {
	case "":
		return nil
	case full, short:
		return &fs.PathError{Op: "write", Path: "disk", Err: syscall.ENOSPC}
	case torn:
		panic("page 7 already freed")
	}
	return syscall.EIO
}

// faultyDisk is a disk whose operation op fails after a call of failAt.
type faultyDisk struct {
	disk
	t *testing.T

	mu    sync.Mutex
	op    string
	fault fault
	after int // calls that still succeed
	hit   int
	free  chan struct{} // closed: calls that hang return
}

func (s *faultyDisk) failAt(op string, f fault, after int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.op, s.fault, s.after = op, f, after
}

func (s *faultyDisk) at(op string) fault {
	s.mu.Lock()
	if op != s.op || s.after > 0 {
		if op == s.op {
			s.after--
		}
		s.mu.Unlock()
		return ""
	}
	s.hit++
	f := s.fault
	s.mu.Unlock()
	if f == hanging {
		<-s.free
	}
	return f
}

func (s *faultyDisk) hits() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.hit
}

func (s *faultyDisk) into(d disk) disk {
	s.disk = d
	return disk{logs: badLog{s}, stable: badStable{s}, snapshots: badSnapshots{s}}
}

type badLog struct{ s *faultyDisk }

func (b badLog) FirstIndex() (uint64, error) {
	if f := b.s.at("log ends"); f != "" {
		return 0, f.err()
	}
	return b.s.logs.FirstIndex()
}
func (b badLog) LastIndex() (uint64, error) {
	if f := b.s.at("log ends"); f != "" {
		return 0, f.err()
	}
	return b.s.logs.LastIndex()
}
func (b badLog) GetLog(i uint64, l *hraft.Log) error {
	f := b.s.at("log read")
	if f != "" && f != garbled {
		return f.err()
	}
	err := b.s.logs.GetLog(i, l)
	if f == garbled && len(l.Data) > 0 {
		l.Data = bytes.Clone(l.Data)
		l.Data[len(l.Data)/2] ^= 4
	}
	return err
}
func (b badLog) StoreLog(l *hraft.Log) error { return b.StoreLogs([]*hraft.Log{l}) }
func (b badLog) StoreLogs(l []*hraft.Log) error {
	f := b.s.at("log write")
	if f == short {
		_ = b.s.logs.StoreLogs(l[:len(l)/2])
	}
	if f == broken { // the entry may be on the disk nevertheless
		_ = b.s.logs.StoreLogs(l)
	}
	if f != "" {
		return f.err()
	}
	return b.s.logs.StoreLogs(l)
}
func (b badLog) DeleteRange(from, to uint64) error {
	if f := b.s.at("log shorten"); f != "" {
		return f.err()
	}
	return b.s.logs.DeleteRange(from, to)
}

type badStable struct{ s *faultyDisk }

func (b badStable) Set(k, v []byte) error {
	if f := b.s.at("vote write"); f != "" {
		return f.err()
	}
	return b.s.stable.Set(k, v)
}
func (b badStable) Get(k []byte) ([]byte, error) {
	f := b.s.at("vote read")
	if f != "" && f != garbled {
		return nil, f.err()
	}
	v, err := b.s.stable.Get(k)
	if f == garbled && len(v) > 0 {
		v[len(v)-1]++
	}
	return v, err
}
func (b badStable) SetUint64([]byte, uint64) error   { panic("not sealed") }
func (b badStable) GetUint64([]byte) (uint64, error) { panic("not sealed") }

type badSnapshots struct{ s *faultyDisk }

func (b badSnapshots) Create(v hraft.SnapshotVersion, i, term uint64, c hraft.Configuration, ci uint64,
	t hraft.Transport) (hraft.SnapshotSink, error) {
	if f := b.s.at("snapshot begin"); f != "" {
		return nil, f.err()
	}
	sink, err := b.s.snapshots.Create(v, i, term, c, ci, t)
	return badSink{sink, b.s}, err
}
func (b badSnapshots) List() ([]*hraft.SnapshotMeta, error) { return b.s.snapshots.List() }
func (b badSnapshots) Open(id string) (*hraft.SnapshotMeta, io.ReadCloser, error) {
	if f := b.s.at("snapshot open"); f != "" {
		return nil, nil, f.err()
	}
	m, r, err := b.s.snapshots.Open(id)
	return m, badReader{r, b.s}, err
}

type badSink struct {
	hraft.SnapshotSink
	s *faultyDisk
}

func (b badSink) Write(p []byte) (int, error) {
	if f := b.s.at("snapshot write"); f != "" {
		n, _ := b.SnapshotSink.Write(p[:len(p)/2])
		return n, f.err()
	}
	return b.SnapshotSink.Write(p)
}
func (b badSink) Close() error {
	if f := b.s.at("snapshot end"); f != "" {
		_ = b.SnapshotSink.Cancel()
		return f.err()
	}
	return b.SnapshotSink.Close()
}

type badReader struct {
	io.ReadCloser
	s *faultyDisk
}

func (b badReader) Read(p []byte) (int, error) {
	f := b.s.at("snapshot read")
	if f != "" && f != garbled {
		return 0, f.err()
	}
	n, err := b.ReadCloser.Read(p)
	if f == garbled && n > 0 {
		p[n/2] ^= 1
	}
	return n, err
}

// manager runs a Raft over a directory until Run returns, and changes the state all the time.
type manager struct {
	t     *testing.T
	dir   string
	acked []string
}

// run proposes and takes snapshots until Run returns or enough changes are acknowledged, and returns Run's error. It
// calls halfway after 8 changes.
func (m *manager) run(s *faultyDisk, halfway func(), enough int) error {
	m.t.Helper()
	r := newTestRaft(m.t)
	r.cfg.Dir, r.cfg.SnapshotThreshold = m.dir, 4
	if s != nil {
		r.faults = s.into
	}
	ctx, cancel := context.WithTimeout(m.t.Context(), 4*time.Minute)
	defer cancel()
	ended := make(chan error, 1)
	go func() { ended <- r.Run(ctx) }()
	select {
	case <-r.Ready():
	case err := <-ended:
		return err
	}
	for n := 0; n < enough; {
		id := fmt.Sprintf("n%d", len(m.acked))
		if _, err := r.Propose(ctx, nodeBatch(id)); err == nil || errors.Is(err, state.ErrExists) {
			m.acked = append(m.acked, id)
			n++
		} else if errors.Is(err, ErrStopped) {
			break
		} else if ctx.Err() != nil {
			m.t.Fatalf("%d acknowledged, and nothing more: %v", n, err)
		} else {
			_ = ctxtime.Sleep(ctx, 5*time.Millisecond)
		}
		if n == 8 && halfway != nil {
			halfway()
			halfway = nil
		}
		if n%6 == 5 {
			_ = r.Snapshot(ctx)
		}
	}
	for _, id := range m.acked {
		if s == nil && r.cfg.Store.View().Node(id) == nil {
			m.t.Errorf("%s was acknowledged and is gone", id)
		}
	}
	if s == nil {
		cancel()
	}
	return <-ended
}

// TestFaults breaks each operation of the storage in every way that is possible for it, while a manager runs or when it
// starts. Run must return an error that names the file, and everything acknowledged must be there after a start with a
// working disk.
func TestFaults(t *testing.T) {
	for _, c := range []struct {
		op      string
		faults  []fault
		atStart bool
	}{
		{"log write", []fault{full, short, broken, torn}, false},
		{"log shorten", []fault{full, broken, torn}, false},
		{"log ends", []fault{broken, torn}, true},
		{"log read", []fault{broken, torn, garbled}, true},
		{"vote write", []fault{full, broken, torn}, true},
		{"vote read", []fault{broken, torn, garbled}, true},
		{"snapshot begin", []fault{full, broken}, false},
		{"snapshot write", []fault{full, broken}, false},
		{"snapshot end", []fault{full, broken}, false},
		{"snapshot open", []fault{broken}, true},
		{"snapshot read", []fault{broken, garbled}, true},
	} {
		for _, f := range c.faults {
			t.Run(c.op+"/"+string(f), func(t *testing.T) {
				bubbletest.Test(t, func(t *testing.T) { // on a busy machine, a slow stop would count as one that hangs
					m := &manager{t: t, dir: filepath.Join(t.TempDir(), "raft")}
					s := &faultyDisk{t: t}
					var err error
					if c.atStart {
						if err := m.run(nil, nil, 8); err != nil {
							t.Fatal(err)
						}
						s.failAt(c.op, f, 0)
						err = m.run(s, nil, 1000)
					} else {
						err = m.run(s, func() { s.failAt(c.op, f, 1) }, 1000)
					}
					var failure *StorageError
					if !errors.As(err, &failure) {
						t.Fatalf("Run: %v", err)
					}
					if !strings.HasPrefix(failure.File, m.dir) || failure.Advice() == "" {
						t.Errorf("%v: %s", failure, failure.Advice())
					}
					if want := f != full && f != short; failure.Damaged != want {
						t.Errorf("damaged: %v (%v)", failure.Damaged, failure)
					}
					if n := s.hits(); n != 1 && strings.HasSuffix(c.op, "write") {
						t.Errorf("%d writes after the first that failed", n-1)
					}
					if err := m.run(nil, nil, 3); err != nil {
						t.Errorf("after the fault: %v", err)
					}
				})
			})
		}
	}
}

// TestHangingDisk: a manager whose disk hangs must not stay the leader.
func TestHangingDisk(t *testing.T) {
	s := newSafeStore(disk{})
	free := make(chan struct{})
	done := make(chan error)
	go func() { done <- s.call(func() error { <-free; return nil }) }()
	for !s.tick() { // the goroutine may not have started yet
		_ = ctxtime.Sleep(t.Context(), time.Millisecond)
	}
	close(free)
	if err := <-done; err != nil || s.tick() {
		t.Errorf("still counted after its end: %v", err)
	}
	f := newFailStop()
	l := &sealedLog{inner: hraft.NewInmemStore(), sealer: plainSealer{}, failStop: f}
	// Another call fails before this one returns.
	l.committed = func() uint64 { return uint64(len(f.fail("raft.db", "use the log", errStalled).Error())) }
	if err := l.StoreLog(&hraft.Log{Index: 1}); !errors.Is(err, errStalled) {
		t.Errorf("a write that came back too late was acknowledged: %v", err)
	}
	if damages(errStalled) {
		t.Error("a slow disk is no damaged one")
	}
}

// TestOlderLogIsRefused: this program must not vote with a log whose term and vote are not sealed.
func TestOlderLogIsRefused(t *testing.T) {
	dir := t.TempDir()
	db, err := openDB(filepath.Join(dir, dbFile))
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(db.SetUint64([]byte(keyTerm), 7), db.Close()); err != nil {
		t.Fatal(err)
	}
	r := newTestRaft(t)
	r.cfg.Dir = dir
	if err := r.Run(t.Context()); !errors.Is(err, errOlder) {
		t.Errorf("Run: %v", err)
	}
}

// TestBallotSetBack: an older ballot is authentic, but refused if the log has a newer term.
func TestBallotSetBack(t *testing.T) {
	m := &manager{t: t, dir: t.TempDir()}
	var old []byte
	ballotOf := func(change func(get []byte) []byte) {
		db, err := openDB(filepath.Join(m.dir, dbFile))
		if err != nil {
			t.Fatal(err)
		}
		now, err := db.Get([]byte(keyBallot))
		if next := change(now); next != nil {
			err = errors.Join(err, db.Set([]byte(keyBallot), next))
		}
		if err := errors.Join(err, db.Close()); err != nil {
			t.Fatal(err)
		}
	}
	if err := m.run(nil, nil, 2); err != nil {
		t.Fatal(err)
	}
	ballotOf(func(now []byte) []byte { old = slices.Clone(now); return nil })
	if err := m.run(nil, nil, 2); err != nil {
		t.Fatal(err)
	}
	ballotOf(func([]byte) []byte { return old })
	var failure *StorageError
	if err := m.run(nil, nil, 1); !errors.As(err, &failure) || !failure.Damaged ||
		!strings.Contains(err.Error(), "set back") {
		t.Errorf("Run: %v", err)
	}
}
