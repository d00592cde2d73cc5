package locks

import (
	"errors"
	"math/rand/v2"
	"path/filepath"
	"reflect"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"time"
	_ "unsafe" // for go:linkname

	"golang.org/x/sys/unix"
	"gvisor.dev/gvisor/pkg/atomicbitops"
	"gvisor.dev/gvisor/pkg/errors/linuxerr"
	"gvisor.dev/gvisor/pkg/sentry/fsimpl/lock"
	"gvisor.dev/gvisor/pkg/sentry/vfs"
	_ "gvisor.dev/gvisor/pkg/state"

	"github.com/meshswarm/meshswarm/internal/testing/polltest"
)

//go:linkname savedTypes gvisor.dev/gvisor/pkg/state.globalTypeDatabase
var savedTypes map[string]reflect.Type

const read, write, none = unix.F_RDLCK, unix.F_WRLCK, unix.F_UNLCK

func openFile(t *testing.T, path string, access int) int {
	t.Helper()
	fd, err := unix.Open(path, access|unix.O_CREAT|unix.O_CLOEXEC, 0o600)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = unix.Close(fd) })
	return fd
}

// container returns the table that a sentry has for a file. Its dentry and inode are of gVisor's own types.
func container(t *testing.T, path string, flock bool, access int) *table {
	t.Helper()
	dentry := reflect.New(savedTypes["pkg/sentry/fsimpl/gofer.dentry"])
	inode := dentry.Elem().FieldByName("inode")
	reflect.NewAt(inode.Type(), inode.Addr().UnsafePointer()).Elem().Set(reflect.New(inode.Type().Elem()))
	locks := field[vfs.FileLocks](dentry.Interface(), "inode", "locks")
	c := findTable(locks, dentry.Interface(), flock)
	if findTable(locks, dentry.Interface(), flock) != c || findTable(locks, dentry.Interface(), !flock) == c {
		t.Fatal("a file must have exactly two tables")
	}
	c.reopen(t, path, access)
	return c
}

// reopen gives the file another descriptor, as gVisor does.
func (t *table) reopen(test *testing.T, path string, access int) {
	fd := int32(openFile(test, path, access))
	t.handles.read.Store(map[int]int32{unix.O_RDONLY: fd, unix.O_WRONLY: -1, unix.O_RDWR: fd}[access])
	t.handles.write.Store(map[int]int32{unix.O_RDONLY: -1, unix.O_WRONLY: fd, unix.O_RDWR: fd}[access])
}

// signals is a sleeper that is interrupted once the channel is closed. It counts how often it has slept.
type signals struct {
	interrupt chan struct{}
	sleeps    atomic.Int32
}

func (s *signals) Block(c <-chan struct{}) error {
	s.sleeps.Add(1)
	select {
	case <-c:
		return nil
	case <-s.interrupt:
		return linuxerr.ErrInterrupted
	}
}

func (t *table) request(owner int, kind int16, start, end uint64) request {
	r := request{span{lock.LockRange{Start: start, End: end}, kind}, owner, int32(owner)}
	if t.flock {
		r.LockRange = wholeFile
	}
	return r
}

// do takes or releases a lock without waiting. It releases with gVisor's own function, as closing a file does.
func (t *table) do(r request) error {
	if r.kind == none {
		t.inner.UnlockRegion(r.owner, r.LockRange)
		return nil
	}
	return t.lock(nil, r, false)
}

func (t *table) must(test *testing.T, want error, owner int, kind int16, start, end uint64) {
	test.Helper()
	if err := t.do(t.request(owner, kind, start, end)); !errors.Is(err, want) {
		test.Fatalf("owner %d, type %d, bytes %d-%d: %v, want %v", owner, kind, start, end, err, want)
	}
}

func (t *table) mustBeIdle(test *testing.T) {
	test.Helper()
	if t.fd >= 0 || len(t.waits) > 0 {
		test.Errorf("without locks, the table has the descriptor %d and %d waits", t.fd, len(t.waits))
	}
}

func bothTables(t *testing.T, test func(t *testing.T, path string, flock bool)) {
	for name, flock := range map[string]bool{"flock": true, "fcntl": false} {
		t.Run(name, func(t *testing.T) { test(t, filepath.Join(t.TempDir(), "file"), flock) })
	}
}

// Six owners in three containers get the answers that Linux gives to six descriptors of another file.
func TestLikeLinux(t *testing.T) {
	bothTables(t, func(t *testing.T, path string, flock bool) {
		var containers []*table
		var fds []int
		for range 3 {
			containers = append(containers, container(t, path, flock, unix.O_RDWR))
			fds = append(fds, openFile(t, path+"2", unix.O_RDWR), openFile(t, path+"2", unix.O_RDWR))
		}
		random := rand.New(rand.NewPCG(1, 1))
		for step := range 20_000 {
			owner, start := random.IntN(len(fds)), random.Uint64N(12)
			c, end := containers[owner/2], []uint64{start + 1, start + 2, start + 5, lock.LockEOF}[random.IntN(4)]
			r := c.request(owner, []int16{read, write, none, none}[random.IntN(4)], start, end)
			if want := r.argument(); !flock && r.kind != none {
				got, err := c.test(r)
				err = errors.Join(err, unix.FcntlFlock(uintptr(fds[owner]), unix.F_OFD_GETLK, &want))
				if err != nil || (got.Type == none) != (want.Type == none) {
					t.Fatalf("step %d: %+v is in the way of %+v (%v), want %+v", step, got, r, err, want)
				}
			}
			got := c.do(r)
			want := c.call(fds[owner], r.span, nonblocking)
			if !errors.Is(got, want) {
				t.Fatalf("step %d: %+v: %v, want %v", step, r, got, want)
			}
		}
		for owner := range fds {
			containers[owner/2].must(t, nil, owner, none, 0, lock.LockEOF)
		}
		for _, c := range containers {
			c.mustBeIdle(t)
		}
	})
}

func TestHolder(t *testing.T) {
	path := filepath.Join(t.TempDir(), "file")
	a, b := container(t, path, false, unix.O_RDWR), container(t, path, false, unix.O_RDWR)
	a.must(t, nil, 7, read, 10, lock.LockEOF)
	for c, pid := range map[*table]int32{a: 7, b: 0} {
		got, err := c.test(c.request(8, write, 0, 20))
		if want := (unix.Flock_t{Type: read, Start: 10, Pid: pid}); got != want || err != nil {
			t.Errorf("%+v (%v), want %+v", got, err, want)
		}
	}
	a.must(t, nil, 7, none, 0, lock.LockEOF)
}

// The locks survive when gVisor opens the file again, because a second program wants to write or to read.
func TestOtherDescriptor(t *testing.T) {
	for access, kind := range map[int]int16{unix.O_RDONLY: read, unix.O_WRONLY: write} {
		path := filepath.Join(t.TempDir(), "file")
		a, b := container(t, path, false, access), container(t, path, false, unix.O_RDWR)
		a.must(t, nil, 1, kind, 0, 2)
		a.reopen(t, path, unix.O_RDWR)
		a.must(t, nil, 1, read+write-kind, 1, 3)
		for i := range uint64(3) {
			b.must(t, unix.EAGAIN, 2, write, i, i+1)
		}
		a.must(t, nil, 1, none, 0, 3)
		b.must(t, nil, 2, write, 0, 3)
		b.must(t, nil, 2, none, 0, 3)
		a.mustBeIdle(t)
	}
}

// start makes a blocking call, and returns once that sleeps.
func (t *table) start(test *testing.T, r request) (*signals, chan error) {
	s, result := &signals{interrupt: make(chan struct{})}, make(chan error, 1)
	go func() { result <- t.lock(s, r, true) }()
	polltest.Until(test, "the wait", func() bool { return s.sleeps.Load() > 0 })
	return s, result
}

func TestWait(t *testing.T) {
	bothTables(t, func(t *testing.T, path string, flock bool) {
		a, other := container(t, path, flock, unix.O_RDWR), container(t, path, flock, unix.O_RDWR)
		for _, b := range []*table{a, other} {
			for _, release := range []int16{none, read} {
				a.must(t, nil, 1, write, 0, 9)
				s, result := b.start(t, b.request(2, read, 0, 9))
				close(s.interrupt)
				if err := <-result; !errors.Is(err, linuxerr.ERESTARTSYS) {
					t.Fatal("after a signal:", err)
				}
				other.mustBeIdle(t)
				s, result = b.start(t, b.request(2, read, 0, 9))
				a.must(t, nil, 1, release, 0, 9)
				if err := <-result; err != nil || s.sleeps.Load() != 1 {
					t.Fatalf("%v after %d sleeps, want the lock after one", err, s.sleeps.Load())
				}
				a.must(t, unix.EAGAIN, 1, write, 0, 9)
				b.must(t, nil, 2, none, 0, 9)
			}
		}
		a.must(t, nil, 1, none, 0, 9)
	})
}

// A reader waits for a write lock, and a second reader of its container comes and goes meanwhile.
func TestWaitBesideReader(t *testing.T) {
	bothTables(t, func(t *testing.T, path string, flock bool) {
		a, b := container(t, path, flock, unix.O_RDWR), container(t, path, flock, unix.O_RDWR)
		a.must(t, nil, 1, read, 0, 9)
		b.must(t, nil, 2, read, 0, 9)
		_, result := b.start(t, b.request(2, write, 0, 9))
		b.must(t, nil, 3, read, 0, 9)
		a.must(t, nil, 1, none, 0, 9)
		a.must(t, nil, 1, read, 0, 9)
		a.must(t, unix.EAGAIN, 1, write, 0, 9)
		a.must(t, nil, 1, none, 0, 9)
		b.must(t, nil, 3, none, 0, 9)
		if err := <-result; err != nil {
			t.Fatal(err)
		}
		a.must(t, unix.EAGAIN, 1, read, 0, 9)
		b.must(t, nil, 2, none, 0, 9)
	})
}

// Readers and writers in three containers wait for each other, and some are interrupted. A writer is always alone.
func TestCrowd(t *testing.T) {
	bothTables(t, func(t *testing.T, path string, flock bool) {
		var holders [4]atomic.Int32
		var all sync.WaitGroup
		work := func(c *table, owner int) {
			random := rand.New(rand.NewPCG(1, uint64(owner)))
			for range 500 {
				kind, start, s := int16(random.IntN(2)), random.Uint64N(3), &signals{interrupt: make(chan struct{})}
				if random.IntN(4) == 0 {
					time.AfterFunc(time.Duration(random.IntN(100))*time.Microsecond, func() { close(s.interrupt) })
				}
				r, weight := c.request(owner, kind, start, start+2), 1+99*int32(kind)
				if err := c.lock(s, r, true); errors.Is(err, linuxerr.ERESTARTSYS) {
					continue
				} else if err != nil {
					t.Error(err)
				}
				for i := start; i < start+2; i++ {
					if n := holders[i].Add(weight); n > 100 {
						t.Errorf("byte %d has %d writers and %d readers", i, n/100, n%100)
					}
				}
				_ = unix.Nanosleep(&unix.Timespec{Nsec: 1000}, nil)
				holders[start].Add(-weight)
				holders[start+1].Add(-weight)
				c.inner.UnlockRegion(owner, wholeFile)
			}
		}
		for range 3 {
			c := container(t, path, flock, unix.O_RDWR)
			defer c.mustBeIdle(t)
			for owner := range 4 {
				all.Go(func() { work(c, owner+10*int(c.handles.read.Load())) })
			}
		}
		all.Wait()
		if (&table{flock: flock}).call(openFile(t, path, unix.O_RDWR), span{wholeFile, write}, nonblocking) != nil {
			t.Error("a lock is left on the machine")
		}
	})
}

func TestTablesEndWithTheirFiles(t *testing.T) {
	container(t, filepath.Join(t.TempDir(), "file"), true, unix.O_RDWR)
	polltest.Until(t, "the end of all tables", func() bool {
		runtime.GC()
		tablesMu.Lock()
		defer tablesMu.Unlock()
		return len(tables) == 0
	})
}

func TestReleaseAtClose(t *testing.T) {
	var file vfs.FileDescription
	releaseAtClose(&file)
	if field[atomicbitops.Uint32](&file, "usedLockBSD").Load() == 0 {
		t.Error("the file is not marked")
	}
}
