package locks

import (
	"reflect"
	"runtime"
	"sync"
	"unsafe"
	"weak"

	"golang.org/x/sys/unix"
	"gvisor.dev/gvisor/pkg/atomicbitops"
	"gvisor.dev/gvisor/pkg/context"
	"gvisor.dev/gvisor/pkg/seccomp"
	"gvisor.dev/gvisor/pkg/sentry/fsimpl/gofer"
	"gvisor.dev/gvisor/pkg/sentry/fsimpl/lock"
	"gvisor.dev/gvisor/pkg/sentry/vfs"
	gsync "gvisor.dev/gvisor/pkg/sync"
	"gvisor.dev/gvisor/pkg/waiter"
	_ "gvisor.dev/gvisor/runsc/boot/filter/config" // allowedSyscalls is initialized first
)

// This file has all that gVisor does not export. The package's tests fail if any of it changes.

//go:linkname allowedSyscalls gvisor.dev/gvisor/runsc/boot/filter/config.allowedSyscalls
var allowedSyscalls seccomp.SyscallRules

//go:linkname insert gvisor.dev/gvisor/pkg/sentry/fsimpl/lock.(*LockSet).lock
func insert(_ *lock.LockSet, owner lock.UniqueID, pid int32, _ lock.LockType, _ lock.LockRange) error

// The sentry compiles its seccomp filter from these rules.
func init() {
	allowedSyscalls.Add(unix.SYS_FLOCK, seccomp.MatchAll{})
	for _, command := range []seccomp.EqualTo{unix.F_OFD_GETLK, unix.F_OFD_SETLK, unix.F_OFD_SETLKW} {
		allowedSyscalls.Add(unix.SYS_FCNTL, seccomp.PerArg{seccomp.AnyValue{}, command})
	}
}

// field returns the address of a field, given a pointer to its struct. The names lead through pointers. It panics
// unless the field exists and is a T.
func field[T any](of any, names ...string) *T {
	v := reflect.ValueOf(of)
	for _, name := range names {
		v = v.Elem().FieldByName(name)
	}
	return reflect.NewAt(v.Type(), unsafe.Pointer(v.UnsafeAddr())).Interface().(*T)
}

// handles are gVisor's descriptors of a file on the machine, or -1. Everyone who has opened the file shares them. When
// a file that is open for reading is also opened for writing, or the reverse, gVisor replaces both with one descriptor
// for both purposes.
type handles struct {
	mu          *gsync.RWMutex
	read, write *atomicbitops.Int32
}

// exist reports whether the file is on the machine. Pipes and the directories that gVisor makes for mounts are not.
func (h handles) exist() bool { return h.read.Load() >= 0 || h.write.Load() >= 0 }

// dup duplicates the descriptor for writing if write is set, else the one for reading. If that does not exist, it
// duplicates the other.
func (h handles) dup(write bool) (int, error) {
	h.mu.RLock()
	defer h.mu.RUnlock()
	fd := h.read.Load()
	if fd < 0 || (write && h.write.Load() >= 0) {
		fd = h.write.Load()
	}
	return unix.Dup(int(fd))
}

// tables has a weak.Pointer[table] for each tableKey. gVisor's queue keeps a table alive, for as long as the file.
var (
	tablesMu sync.Mutex
	tables   = map[tableKey]weak.Pointer[table]{}
)

type tableKey struct {
	file  weak.Pointer[vfs.FileLocks]
	flock bool
}

// tableOf returns a file's table for flock or that for fcntl, or nil if the file is not on the machine.
func tableOf(file *vfs.FileDescription, flock bool) *table {
	impl, ok := file.Impl().(interface{ Locks() *vfs.FileLocks })
	if !ok || file.Mount().Filesystem().FilesystemType().Name() != gofer.Name {
		return nil
	}
	if t := findTable(impl.Locks(), file.Dentry().Impl(), flock); t.handles.exist() {
		return t
	}
	return nil
}

// findTable returns a table of the file that has these locks and this dentry of gVisor's gofer file system.
func findTable(locks *vfs.FileLocks, dentry any, flock bool) *table {
	key := tableKey{weak.Make(locks), flock}
	tablesMu.Lock()
	defer tablesMu.Unlock()
	if t := tables[key].Value(); t != nil {
		return t
	}
	t := &table{flock: flock, fd: -1, inner: innerTable(locks, flock)}
	t.mu = field[gsync.Mutex](t.inner, "mu")
	t.set = *field[*lock.LockSet](t.inner, "locks")
	t.queue = field[waiter.Queue](t.inner, "blockedQueue")
	t.handles = handles{
		mu:    field[gsync.RWMutex](dentry, "inode", "handleMu"),
		read:  field[atomicbitops.Int32](dentry, "inode", "readFD"),
		write: field[atomicbitops.Int32](dentry, "inode", "writeFD"),
	}
	// gVisor notifies the queue after each release, and still holds mu.
	t.queue.EventRegister(new(waiter.NewFunctionEntry(waiter.EventIn, func(waiter.EventMask) { t.settle() })))
	tables[key] = weak.Make(t)
	runtime.AddCleanup(t, func(key tableKey) {
		tablesMu.Lock()
		defer tablesMu.Unlock()
		delete(tables, key)
	}, key)
	return t
}

// innerTable returns gVisor's table for flock or that for fcntl. gVisor allocates each level of them at the first
// request, so this requests locks of no bytes, which neither fail nor lock anything.
func innerTable(locks *vfs.FileLocks, flock bool) *lock.Locks {
	ctx, noBytes := context.Background(), lock.LockRange{}
	_ = locks.LockPOSIX(ctx, nil, 0, lock.ReadLock, noBytes, nonblocking)

	pointer := reflect.ValueOf(locks).Elem().FieldByName("locks") // an atomic.Pointer
	both := reflect.NewAt(pointer.Type(), pointer.Addr().UnsafePointer()).MethodByName("Load").Call(nil)[0].Interface()
	if !flock {
		return field[lock.Locks](both, "posix")
	}

	inner := field[lock.Locks](both, "bsd")
	_ = inner.LockRegion(ctx, nil, 0, lock.ReadLock, noBytes, nonblocking)
	return inner
}

// releaseAtClose makes gVisor release a file's flock when its last descriptor is closed.
func releaseAtClose(file *vfs.FileDescription) {
	field[atomicbitops.Uint32](file, "usedLockBSD").Store(1)
}
