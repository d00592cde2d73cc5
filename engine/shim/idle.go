package shim

import (
	"cmp"
	"fmt"
	"hash/maphash"
	"io"
	"os"
	"slices"
	"sync/atomic"
	"syscall"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/meshswarm/meshswarm/engine/native"
)

// maxUnread is how long the memory of an idle container goes unread. Only others can add to it, as `docker cp` does
// when it writes into a tmpfs.
const maxUnread = 10 * time.Second

// growthPerCPUSecond is more than a process can allocate in a second of processor time, even with huge pages.
const growthPerCPUSecond = 32 << 30

// idleWatch lets the memory guard sleep while a container has started no process, and has used too little processor
// time to reach its limit. That includes servers which wake several times a second for their timers.
//
// It polls the processes' CPU-time clocks. A timer on those clocks would miss a daemon that forks and sleeps again
// within one tick of the kernel, and no event tells an unprivileged process of a fork. A poll wakes one thread, and
// allocates nothing. Its system calls are raw, because any other would wake the Go runtime's monitor thread too.
type idleWatch struct {
	first   int           // the container's first process
	spawned *atomic.Int64 // counts the processes that the shim has started
	// list shows forks. If it is nil, the watch assumes a fork whenever a process has run.
	list *processList

	pids []int
	// complete is set if pids was found to be the whole list after last was read.
	complete bool
	last     census
	// spent is the processor time of pids at the last poll. Up to allowed, the container is within its limit.
	spent, allowed time.Duration
}

// census changes whenever the container may have other processes.
type census struct {
	alive, spawned int64
	listed         uint64
}

// wait returns after period if the container may have grown by room bytes since the previous call returned. Otherwise
// it waits for more periods, up to maxUnread.
func (w *idleWatch) wait(period time.Duration, room int64) {
	w.allow(room)
	var slept time.Duration
	poll(period, func() bool {
		slept += period
		return !w.isIdle() || slept >= maxUnread
	})
}

func (w *idleWatch) allow(room int64) {
	w.allowed = w.spent + time.Duration(float64(room)/growthPerCPUSecond*float64(time.Second))
}

// forget makes the next wait return after one period.
func (w *idleWatch) forget() { w.complete = false }

// isIdle reports whether the container has the same processes as at the previous call, and they have hardly run.
func (w *idleWatch) isIdle() bool {
	if now := w.read(); now != w.last {
		w.last, w.complete = now, false
		return false
	}
	if w.complete {
		return w.spent <= w.allowed
	}
	// No process has come or gone since the previous call, but some may have come before.
	pids := descendants(os.Getpid(), w.first)
	w.complete = slices.Equal(pids, w.pids)
	if !w.complete {
		w.pids = pids
		w.last = w.read()
	}
	return false
}

// read takes a census, and updates w.spent.
func (w *idleWatch) read() census {
	c := census{spawned: w.spawned.Load(), listed: w.last.listed}
	var spent time.Duration
	for _, pid := range w.pids {
		const scheduled = 2 // CPUCLOCK_SCHED; clock_getcpuclockid(3) builds the same ID
		var used unix.Timespec
		_, _, errno := unix.RawSyscall(unix.SYS_CLOCK_GETTIME, uintptr(^pid<<3|scheduled),
			uintptr(unsafe.Pointer(&used)), 0)
		if errno == 0 {
			spent += time.Duration(used.Nano())
			c.alive++
		}
	}
	if spent != w.spent { // else none has forked
		c.listed = cmp.Or(w.list.hash(), uint64(spent))
	}
	w.spent = spent
	return c
}

// processList is the /proc of a container in the machine's kernel, which lists only the container's processes.
type processList struct {
	dir  int
	seed maphash.Seed
	buf  [4096]byte
}

// openProcessList returns the list of a container with this first process, or nil if that has no /proc.
func openProcessList(first int) *processList {
	root, err := os.Open(fmt.Sprintf("/proc/%d/root", first))
	if err != nil {
		return nil
	}
	defer root.Close()
	dir, err := native.Root(root.Fd()).Open("/proc", unix.O_RDONLY|unix.O_DIRECTORY)
	if err != nil {
		return nil
	}
	if st := (unix.Statfs_t{}); unix.Fstatfs(dir, &st) != nil || st.Type != unix.PROC_SUPER_MAGIC {
		_ = unix.Close(dir)
		return nil
	}
	return &processList{dir: dir, seed: maphash.MakeSeed()}
}

// hash returns a number that changes with the list, or 0 if there is none.
func (l *processList) hash() (sum uint64) {
	if l == nil {
		return 0
	}
	_, _, errno := unix.RawSyscall(unix.SYS_LSEEK, uintptr(l.dir), 0, io.SeekStart)
	for errno == 0 {
		clear(l.buf[:]) // the kernel leaves the padding as it is
		var n uintptr
		n, _, errno = unix.RawSyscall(unix.SYS_GETDENTS64, uintptr(l.dir), uintptr(unsafe.Pointer(&l.buf)),
			uintptr(len(l.buf)))
		if n == 0 {
			return sum
		}
		sum += maphash.Bytes(l.seed, l.buf[:])
	}
	return 0
}

func (l *processList) close() {
	if l != nil {
		_ = unix.Close(l.dir)
	}
}

// descendants returns first, and all processes below it or below the shim, sorted. These include the launchers and
// runtimes that are about to start a process in the container.
func descendants(shim, first int) []int {
	all := children(shim)
	if !slices.Contains(all, first) {
		all = append(all, first)
	}
	for i := 0; i < len(all); i++ {
		all = append(all, children(all[i])...)
	}
	slices.Sort(all)
	return slices.Compact(all)
}

// poll calls isDone after each period, until that returns true. It prefers a timer of the kernel, because each timer of
// the Go runtime wakes several threads.
func poll(period time.Duration, isDone func() bool) {
	if pollTimerfd(period, isDone) == nil {
		return
	}
	for time.Sleep(period); !isDone(); {
		time.Sleep(period)
	}
}

func pollTimerfd(period time.Duration, isDone func() bool) error {
	fd, err := unix.TimerfdCreate(unix.CLOCK_MONOTONIC, unix.TFD_NONBLOCK|unix.TFD_CLOEXEC)
	if err != nil {
		return err
	}
	timer := os.NewFile(uintptr(fd), "timerfd")
	defer timer.Close()
	every := unix.NsecToTimespec(int64(period))
	if err := unix.TimerfdSettime(fd, 0, &unix.ItimerSpec{Value: every, Interval: every}, nil); err != nil {
		return err
	}
	var conn syscall.RawConn
	if conn, err = timer.SyscallConn(); err != nil {
		return err
	}
	return conn.Read(func(fd uintptr) bool {
		var expired uint64
		_, _, errno := unix.RawSyscall(unix.SYS_READ, fd, uintptr(unsafe.Pointer(&expired)), unsafe.Sizeof(expired))
		return errno == 0 && isDone()
	})
}
