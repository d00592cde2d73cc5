package main

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"slices"
	"strings"
	"sync/atomic"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// lockFiles are the descriptors that lock has opened.
var lockFiles []int

// lock opens a file or directory again, and locks it if nobody is in the way. Words after the path change that:
// "shared" takes a read lock, "wait" waits for the lock, and "interrupt" waits until a signal comes.
func lock(args []string, take func(fd int, shared, wait bool) error) (string, error) {
	has := func(word string) bool { return slices.Contains(args[1:], word) }
	fd, err := keepOpen(args[0])
	if errors.Is(err, unix.EISDIR) {
		fd, err = unix.Open(args[0], unix.O_RDONLY, 0)
	}
	if err != nil {
		return "", err
	}
	lockFiles = append(lockFiles, fd)
	if has("interrupt") {
		defer interrupt()()
	}
	err = take(fd, has("shared"), has("wait") || has("interrupt"))
	switch {
	case errors.Is(err, unix.EAGAIN):
		return "busy", nil
	case errors.Is(err, unix.EINTR):
		return "interrupted", nil
	}
	return "locked", err
}

// interrupt sends signals to this thread until stop is called. The kernel does not repeat a system call after them.
func interrupt() (stop func()) {
	const restart = 0x10000000 // SA_RESTART
	var action struct{ handler, flags, restorer, mask uint64 }
	const call, signal = unix.SYS_RT_SIGACTION, uintptr(unix.SIGUSR2)
	_, _, _ = unix.RawSyscall6(call, signal, 0, uintptr(unsafe.Pointer(&action)), 8, 0, 0)
	action.flags &^= restart
	_, _, _ = unix.RawSyscall6(call, signal, uintptr(unsafe.Pointer(&action)), 0, 8, 0, 0)
	runtime.LockOSThread()
	var stopped atomic.Bool
	go func(thread int) {
		for time.Sleep(20 * time.Millisecond); !stopped.Load(); time.Sleep(20 * time.Millisecond) {
			_ = unix.Tgkill(unix.Getpid(), thread, unix.SIGUSR2)
		}
	}(unix.Gettid())
	return func() { stopped.Store(true) }
}

// flock:PATH is lock with flock(2).
func flock(args ...string) (string, error) {
	return lock(args, func(fd int, shared, wait bool) error {
		how := map[bool]int{true: unix.LOCK_SH, false: unix.LOCK_EX}[shared]
		if !wait {
			how |= unix.LOCK_NB
		}
		return unix.Flock(fd, how)
	})
}

// fcntl:PATH is lock with a POSIX lock of the first byte, and ofd:PATH with an OFD lock.
func fcntl(args ...string) (string, error) { return lockByte(args, unix.F_SETLK, unix.F_SETLKW) }
func ofd(args ...string) (string, error)   { return lockByte(args, unix.F_OFD_SETLK, unix.F_OFD_SETLKW) }

func lockByte(args []string, try, block int) (string, error) {
	return lock(args, func(fd int, shared, wait bool) error {
		kind := map[bool]int16{true: unix.F_RDLCK, false: unix.F_WRLCK}[shared]
		command := map[bool]int{true: block, false: try}[wait]
		return unix.FcntlFlock(uintptr(fd), command, &unix.Flock_t{Type: kind, Len: 1})
	})
}

// holder:PATH prints what F_GETLK finds.
func holder(args ...string) (string, error) {
	fd, err := keepOpen(args[0])
	if err != nil {
		return "", err
	}
	l := unix.Flock_t{Type: unix.F_WRLCK}
	err = unix.FcntlFlock(uintptr(fd), unix.F_GETLK, &l)
	who := fmt.Sprint("pid ", l.Pid)
	if l.Pid > 0 && int(l.Pid) == os.Getppid() {
		who = "the parent"
	}
	kinds := [...]string{unix.F_RDLCK: "read", unix.F_WRLCK: "write", unix.F_UNLCK: "no"}
	return fmt.Sprintf("%s lock %d+%d of %s", kinds[l.Type], l.Start, l.Len, who), err
}

// close closes the descriptors of the locks.
func closeLocked(...string) (_ string, err error) {
	for _, fd := range lockFiles {
		err = errors.Join(err, unix.Close(fd))
	}
	lockFiles = nil
	return "", err
}

// child:STEP does a step in another process.
func child(args ...string) (string, error) {
	out, err := exec.Command("/probe", strings.Join(args, ":")).Output()
	return strings.TrimSpace(string(out)), err
}

// append:PATH:N adds N empty lines to a file with O_APPEND, by write and writev in turn.
func appendLines(args ...string) (string, error) {
	fd, err := unix.Open(args[0], unix.O_WRONLY|unix.O_CREAT|unix.O_APPEND, 0o666)
	for i := 0; i < number(args[1]) && err == nil; i += 3 {
		if _, err = unix.Write(fd, []byte("\n")); err == nil {
			_, err = unix.Writev(fd, [][]byte{{'\n'}, {'\n'}})
		}
	}
	return "", err
}

// count:PATH prints the number of lines in a file.
func count(args ...string) (string, error) {
	text, err := os.ReadFile(args[0])
	return fmt.Sprint(strings.Count(string(text), "\n")), err
}
