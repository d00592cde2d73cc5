package locks

import (
	"errors"
	"iter"

	"golang.org/x/sys/unix"
	"gvisor.dev/gvisor/pkg/errors/linuxerr"
	"gvisor.dev/gvisor/pkg/sentry/fsimpl/lock"
	"gvisor.dev/gvisor/pkg/sync"
	"gvisor.dev/gvisor/pkg/waiter"
)

var wholeFile = lock.LockRange{End: lock.LockEOF}

// A span is a range of bytes with F_RDLCK, F_WRLCK or F_UNLCK.
type span struct {
	lock.LockRange
	kind int16
}

func (s span) argument() unix.Flock_t {
	arg := unix.Flock_t{Type: s.kind, Start: int64(s.Start)}
	if s.End < lock.LockEOF {
		arg.Len = int64(s.Length())
	}
	return arg
}

// A request is a lock that an owner asks for. The pid of an OFD lock is -1.
type request struct {
	span
	owner lock.UniqueID
	pid   int32
}

// A sleeper is the thread of a program. Block returns an error if a signal comes before the channel is ready.
type sleeper interface{ Block(<-chan struct{}) error }

// table is one of a file's two tables in gVisor, and what the sentry holds on the machine for it.
type table struct {
	flock   bool // otherwise it is for fcntl
	handles handles
	inner   *lock.Locks
	queue   *waiter.Queue // of inner, like mu and set

	mu  *sync.Mutex
	set *lock.LockSet
	// fd holds the locks on the machine. It is -1 while there are neither locks nor waits. access is its mode.
	fd, access int
	// held is what set covered at the last settle. In unsure, the machine may have any kind of lock.
	held, unsure []lock.LockRange
	waits        []*wait
}

// lock takes a lock. If another owner is in the way, it sleeps or returns EAGAIN.
func (t *table) lock(s sleeper, r request, block bool) error {
	if t.flock {
		// Linux releases a shared flock before it tries for an exclusive one. After a failed attempt the machine has
		// done so, and gVisor's table has to follow.
		if err := t.acquire(s, r, nonblocking); !errors.Is(err, unix.EAGAIN) {
			return err
		}
		t.inner.UnlockRegion(r.owner, wholeFile)
		if !block {
			return unix.EAGAIN
		}
	}
	return t.acquire(s, r, block)
}

func (t *table) acquire(s sleeper, r request, block bool) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	defer t.settle()
	for {
		err, await := error(unix.EAGAIN), t.awaitInside
		if t.conflict(r).Type == unix.F_UNLCK {
			err, await = t.take(r), t.awaitMachine
		}
		if !block || !errors.Is(err, unix.EAGAIN) {
			return err
		}
		t.settle()
		if err := await(s, r.span); err != nil {
			return err
		}
	}
}

// take takes a lock that conflicts with no other lock in the container. The union of the container's locks then has
// exactly that kind of lock in its range, so the machine gets the same request.
func (t *table) take(r request) error {
	if err := t.open(r.kind); err != nil {
		return err
	}
	if err := t.apply(r.span); err != nil {
		return err
	}
	if t.endWaits(r.LockRange) { // a wait that the machine granted meanwhile may have changed the lock
		t.unsure = append(t.unsure, r.LockRange)
		if err := t.apply(r.span); err != nil {
			return err
		}
	}
	kind := lock.WriteLock
	if r.kind == unix.F_RDLCK {
		kind = lock.ReadLock
		defer t.queue.Notify(waiter.EventIn) // it may replace a write lock that readers wait for
	}
	// Given a whole range, gVisor leaves a part of it unlocked if the owner has a lock in its middle.
	for s := range t.union(r.LockRange) {
		_ = insert(t.set, r.owner, r.pid, kind, s.LockRange) // fails only for a conflict
	}
	t.set.MergeInsideRange(r.LockRange)
	t.set.MergeOutsideRange(r.LockRange)
	return nil
}

// conflict returns the first lock in the container that is in a request's way, or one of the type F_UNLCK.
func (t *table) conflict(r request) unix.Flock_t {
	for seg := t.set.LowerBoundSegment(r.Start); seg.Ok() && seg.Start() < r.End; seg = seg.NextSegment() {
		l, found := seg.ValuePtr(), spanOf(seg).argument()
		if l.Writer != nil && l.Writer != r.owner {
			found.Pid = l.WriterInfo.PID
			return found
		}
		for reader, info := range l.Readers {
			if r.kind == unix.F_WRLCK && reader != r.owner {
				found.Pid = info.PID
				return found
			}
		}
	}
	return unix.Flock_t{Type: unix.F_UNLCK}
}

// test is like conflict, but also asks the machine. A holder there has the pid 0, as in another PID namespace.
func (t *table) test(r request) (unix.Flock_t, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	found := t.conflict(r)
	if found.Type != unix.F_UNLCK {
		return found, nil
	}
	defer t.settle()
	err := t.open(unix.F_RDLCK)
	if err == nil {
		found = r.argument()
		err = unix.FcntlFlock(uintptr(t.fd), unix.F_OFD_GETLK, &found)
	}
	found.Pid = 0
	return found, err
}

// awaitInside sleeps, without mu, until a lock in the container has been released.
func (t *table) awaitInside(s sleeper, _ span) error {
	entry, released := waiter.NewChannelEntry(waiter.EventIn)
	t.queue.EventRegister(&entry)
	defer t.queue.EventUnregister(&entry)
	return t.sleep(s, released)
}

func (t *table) sleep(s sleeper, until <-chan struct{}) error {
	t.mu.Unlock()
	defer t.mu.Lock()
	if s.Block(until) != nil {
		return linuxerr.ERESTARTSYS
	}
	return nil
}

// settle updates the locks on the machine to the union of the container's locks. It ignores errors, because it has
// nobody to report them to, and after one the machine holds more than the union, never less.
func (t *table) settle() {
	if t.fd < 0 {
		return
	}
	for _, r := range t.unsure {
		for s := range t.union(r) {
			_ = t.apply(s)
		}
	}
	for _, r := range t.held {
		for s := range t.union(r) {
			if s.kind == unix.F_UNLCK {
				_ = t.apply(s)
			}
		}
	}
	t.held, t.unsure = t.held[:0], nil
	for seg := t.set.FirstSegment(); seg.Ok(); seg = seg.NextSegment() {
		t.held = append(t.held, seg.Range())
	}
	if len(t.held) == 0 && len(t.waits) == 0 {
		_ = unix.Close(t.fd)
		t.fd = -1
	}
}

// union divides a range by the kind of lock that the container has.
func (t *table) union(r lock.LockRange) iter.Seq[span] {
	return func(yield func(span) bool) {
		for r.Length() > 0 {
			s := span{kind: unix.F_UNLCK}
			if seg, gap := t.set.Find(r.Start); seg.Ok() {
				s = spanOf(seg)
			} else {
				s.LockRange = gap.Range()
			}
			s.LockRange = s.Intersect(r)
			if !yield(s) {
				return
			}
			r.Start = s.End
		}
	}
}

func spanOf(seg lock.LockIterator) span {
	if seg.ValuePtr().Writer != nil {
		return span{seg.Range(), unix.F_WRLCK}
	}
	return span{seg.Range(), unix.F_RDLCK}
}
