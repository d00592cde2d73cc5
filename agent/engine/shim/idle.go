package shim

import (
	"os"
	"slices"
	"sync/atomic"
	"syscall"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// maxUnread is how long the memory of an idle container goes unread. Only others can add to it, as `docker cp` does
// when it writes into a tmpfs.
const maxUnread = 10 * time.Second

// idleWatch lets the memory guard sleep while a container uses no processor time, and so can neither allocate nor fork.
//
// It polls the processes' CPU-time clocks. A timer on those clocks would miss a daemon that forks and sleeps again
// within one tick of the kernel, and no event tells an unprivileged process of a fork. A poll wakes one thread, and
// allocates nothing. Its system calls are raw, because any other would wake the Go runtime's monitor thread too.
type idleWatch struct {
	first   int           // the container's first process
	spawned *atomic.Int64 // counts the processes that the shim has started

	pids []int
	// complete is set if pids was found to be the whole list after last was read.
	complete bool
	last     cpuUse
}

// cpuUse changes whenever one of the watched processes runs or ends, or the shim starts another.
type cpuUse struct{ nanoseconds, processes, spawned int64 }

// wait returns after period if the container may have grown since the previous call returned. Otherwise it waits for
// more periods, up to maxUnread.
func (w *idleWatch) wait(period time.Duration) {
	var slept time.Duration
	poll(period, func() bool {
		slept += period
		return !w.isIdle() || slept >= maxUnread
	})
}

// forget makes the next wait return after one period.
func (w *idleWatch) forget() { w.complete = false }

// isIdle reports whether no process of the container has run since the previous call.
func (w *idleWatch) isIdle() bool {
	if now := w.read(); now != w.last {
		w.last, w.complete = now, false
		return false
	}
	if w.complete {
		return true
	}
	// The known processes have become idle, but they may have forked before.
	pids := descendants(os.Getpid(), w.first)
	w.complete = slices.Equal(pids, w.pids)
	if !w.complete {
		w.pids = pids
		w.last = w.read()
	}
	return false
}

func (w *idleWatch) read() cpuUse {
	a := cpuUse{spawned: w.spawned.Load()}
	for _, pid := range w.pids {
		const scheduled = 2 // CPUCLOCK_SCHED; the ID is that of clock_getcpuclockid(3)
		var used unix.Timespec
		_, _, errno := unix.RawSyscall(unix.SYS_CLOCK_GETTIME, uintptr(^pid<<3|scheduled),
			uintptr(unsafe.Pointer(&used)), 0)
		if errno == 0 {
			a.nanoseconds += used.Nano()
			a.processes++
		}
	}
	return a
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
