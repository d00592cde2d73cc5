package locks

import (
	"errors"
	"runtime"
	"slices"
	"sync/atomic"

	"golang.org/x/sys/unix"
	"gvisor.dev/gvisor/pkg/sentry/fsimpl/lock"
)

// open gives the table a descriptor that can take a kind of lock.
func (t *table) open(kind int16) error {
	write := kind == unix.F_WRLCK
	lacksWriteAccess := write && !t.flock && t.access == unix.O_RDONLY // flock works with any descriptor
	if t.fd >= 0 && !lacksWriteAccess {
		return nil
	}
	fd, err := t.handles.dup(write)
	if err != nil {
		return unix.ENOLCK
	}
	if t.fd >= 0 { // so far the file was only read, and has only read locks, which both descriptors can hold at once
		t.endWaits(wholeFile)
		for _, r := range t.held {
			err = errors.Join(err, t.call(fd, span{r, unix.F_RDLCK}, nonblocking))
		}
		if err == nil {
			fd, t.fd = t.fd, fd
		}
		// Other copies of the descriptor would keep the locks.
		_ = t.call(fd, span{wholeFile, unix.F_UNLCK}, nonblocking)
		_ = unix.Close(fd)
		if err != nil {
			return unix.ENOLCK
		}
	} else {
		t.fd = fd
	}
	flags, err := unix.FcntlInt(uintptr(t.fd), unix.F_GETFL, 0)
	t.access = flags & unix.O_ACCMODE
	return err
}

// possible returns the lock that the table's descriptor can hold for a span. A write-only descriptor cannot take read
// locks of fcntl, so it takes a write lock instead. It cannot be replaced, because write locks cannot move to another
// descriptor without a gap.
func (t *table) possible(s span) span {
	if s.kind == unix.F_RDLCK && t.access == unix.O_WRONLY && !t.flock {
		s.kind = unix.F_WRLCK
	}
	return s
}

// apply sets a span on the machine, or returns EAGAIN.
func (t *table) apply(s span) error { return t.call(t.fd, t.possible(s), nonblocking) }

var flockOperations = [...]int{unix.F_RDLCK: unix.LOCK_SH, unix.F_WRLCK: unix.LOCK_EX, unix.F_UNLCK: unix.LOCK_UN}

// The values of the parameter block.
const (
	blocking    = true
	nonblocking = false
)

// call makes the system call for a span. It needs no mutex.
func (t *table) call(fd int, s span, block bool) (err error) {
	operation, command := flockOperations[s.kind]|unix.LOCK_NB, unix.F_OFD_SETLK
	if block {
		operation, command = flockOperations[s.kind], unix.F_OFD_SETLKW
	}
	for err = unix.EINTR; errors.Is(err, unix.EINTR); {
		if t.flock {
			err = unix.Flock(fd, operation)
		} else {
			err = unix.FcntlFlock(uintptr(fd), command, new(s.argument()))
		}
	}
	if errors.Is(err, unix.EACCES) { // how some network file systems say it
		return unix.EAGAIN
	}
	return err
}

// A wait is a thread in a blocking call for a lock on the machine. It uses a copy of the table's descriptor, so that
// the container's own locks are not in its way, and the table keeps what the call was granted.
type wait struct {
	span
	// spare is a file that nobody else can lock.
	fd, spare int
	thread    atomic.Int64
	// err is set before done is closed.
	err  error
	done chan struct{}
}

// awaitMachine sleeps, without mu, until the machine has granted a lock, or somebody in the container has taken one in
// its range.
func (t *table) awaitMachine(s sleeper, wanted span) (err error) {
	if err := t.open(wanted.kind); err != nil {
		return err
	}
	w := &wait{span: t.possible(wanted), done: make(chan struct{})}
	if w.spare, err = unix.MemfdCreate("lock", 0); err != nil {
		return unix.ENOLCK
	}
	if w.fd, err = unix.Dup(t.fd); err != nil {
		_ = unix.Close(w.spare)
		return unix.ENOLCK
	}
	t.waits = append(t.waits, w)
	go func() {
		runtime.LockOSThread()
		defer runtime.UnlockOSThread()
		w.thread.Store(int64(unix.Gettid()))
		w.err = t.call(w.fd, w.span, blocking)
		close(w.done)
	}()
	err = t.sleep(s, w.done)
	t.end(w)
	if err != nil {
		return err
	}
	return w.err
}

// endWaits ends the waits in a range, and reports whether there were any. Their callers try again.
func (t *table) endWaits(r lock.LockRange) bool {
	before := len(t.waits)
	for _, w := range slices.Clone(t.waits) {
		if w.Overlaps(r) {
			t.end(w)
		}
	}
	return len(t.waits) < before
}

// end interrupts a wait's blocking call, and waits until that has returned, with or without the lock.
func (t *table) end(w *wait) {
	i := slices.Index(t.waits, w)
	if i < 0 {
		return
	}
	select {
	case <-w.done:
	default:
		// The kernel repeats the call after a signal, and finds the spare file then. Go ignores a needless SIGURG.
		_ = unix.Dup3(w.spare, w.fd, unix.O_CLOEXEC)
		if thread := w.thread.Load(); thread != 0 {
			_ = unix.Tgkill(unix.Getpid(), int(thread), unix.SIGURG)
		}
		<-w.done
	}
	_ = unix.Close(w.fd)
	_ = unix.Close(w.spare)
	t.waits = slices.Delete(t.waits, i, i+1)
	t.unsure = append(t.unsure, w.LockRange)
}
