package copier

import (
	"fmt"
	"io"
	"os"
	"time"

	"golang.org/x/sys/unix"
)

// usage is how a thread has spent its time.
type usage struct {
	running time.Duration
	// asleep is the time in which it neither ran nor waited for a processor. Only differences have a meaning.
	asleep time.Duration
	// blocksRead counts what it has read from a disk.
	blocksRead int64
}

// meter measures how long a scan would take if writers waited for it: its processor time, and its waits for the disk.
// It leaves out the waits for a processor, which come with a low priority, and what such a scan does not wait for.
// A nil meter measures nothing.
type meter struct {
	read  func() usage
	start usage
	// excused is the time asleep that does not count.
	excused time.Duration
}

func newMeter(read func() usage) *meter { return &meter{read: read, start: read()} }

// excuse runs f, whose waits do not count.
func (m *meter) excuse(f func()) {
	if m == nil {
		f()
		return
	}
	before := m.read()
	f()
	m.excused += m.read().asleep - before.asleep
}

// work returns the measured time.
func (m *meter) work() time.Duration {
	now := m.read()
	work := now.running - m.start.running
	if now.blocksRead == m.start.blocksRead { // whatever it has waited for, it was not the disk
		return work
	}
	return work + max(now.asleep-m.start.asleep-m.excused, 0)
}

// excusedWriter is the output of a scan. The meter ignores waits for a slow receiver, because the pass during a pause
// writes to a spool file, and does not have them.
type excusedWriter struct {
	io.WriteCloser
	meter *meter
}

func (w excusedWriter) Write(b []byte) (n int, err error) {
	w.meter.excuse(func() { n, err = w.WriteCloser.Write(b) })
	return n, err
}

// threadUsage returns a function that reads the usage of the calling thread, to which the goroutine must be locked. If
// the kernel does not report the waits for a processor, the thread never counts as asleep.
func threadUsage() (read func() usage, release func()) {
	stats, _ := os.Open("/proc/thread-self/schedstat") // without the file, each read fails
	buf := make([]byte, 64)
	read = func() usage {
		n, _ := stats.ReadAt(buf, 0)
		u := usage{running: time.Duration(clock(unix.CLOCK_THREAD_CPUTIME_ID))}
		now := time.Duration(clock(unix.CLOCK_MONOTONIC))
		var ran, queued, turns int64
		if _, err := fmt.Sscan(string(buf[:n]), &ran, &queued, &turns); err == nil && turns > 0 {
			u.asleep = now - u.running - time.Duration(queued)
		}
		var r unix.Rusage
		_ = unix.Getrusage(unix.RUSAGE_THREAD, &r)
		u.blocksRead = int64(r.Inblock)
		return u
	}
	return read, func() { _ = stats.Close() }
}
