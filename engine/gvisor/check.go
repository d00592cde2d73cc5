package gvisor

import (
	"errors"
	"fmt"
	"os"
	"sync/atomic"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/meshswarm/meshswarm/engine/userns"
)

// pageSize is the block size of our root file systems (engine/imagestore), whose files gVisor maps into memory. gVisor
// itself also runs with pages of 64 KiB.
const pageSize = 4 << 10

// ErrNoExecMem is the result of CheckExecMem where gVisor cannot run.
var ErrNoExecMem = errors.New("gVisor has to make memory executable, which SELinux (execmem) or systemd " +
	"(MemoryDenyWriteExecute) forbids here")

// ErrNoPtrace is the result of CheckPtrace where gVisor cannot run.
var ErrNoPtrace = errors.New("ptrace is forbidden here (by kernel.yama.ptrace_scope, a seccomp filter or SELinux)")

// traced is set while the last try of ptrace has succeeded.
var traced atomic.Bool

// Check returns why gVisor cannot run on this machine, or nil.
func Check() error {
	if size := os.Getpagesize(); size != pageSize {
		return fmt.Errorf("gVisor needs memory pages of %d KiB, and this kernel has %d KiB", pageSize>>10, size>>10)
	}
	if _, err := unix.Openat2(-1, "", &unix.OpenHow{}); errors.Is(err, unix.ENOSYS) {
		return errors.New("gVisor needs Linux 5.6 or later")
	}
	if err := CheckExecMem(); err != nil || traced.Load() {
		return err
	}
	const inNamespace = true
	if err := CheckPtrace(inNamespace); err != nil {
		return fmt.Errorf("gVisor cannot run: %w", err)
	}
	return nil
}

// CheckPtrace traces a child, as the sentry does to start each process, and the supervisor of emulated users. With
// inNamespace it is enough if that works in a user namespace, as it still does with kernel.yama.ptrace_scope=2.
func CheckPtrace(inNamespace bool) error {
	scope, _ := os.ReadFile("/proc/sys/kernel/yama/ptrace_scope")
	if !inNamespace && string(scope) == "2\n" { // root could trace, but its sentry has no capabilities
		return ErrNoPtrace
	}
	err := trace(&syscall.SysProcAttr{Ptrace: true})
	if err != nil && inNamespace {
		attr := &syscall.SysProcAttr{Ptrace: true}
		userns.As(attr, 0, 0)
		if trace(attr) == nil {
			err = nil
		}
	}
	if errors.Is(err, os.ErrPermission) || errors.Is(err, unix.ENOSYS) {
		traced.Store(false)
		return ErrNoPtrace
	}
	traced.Store(err == nil)
	return nil // a lack of memory or processes passes
}

func trace(attr *syscall.SysProcAttr) error {
	idle := userns.Idle(self)
	pid, err := syscall.ForkExec(idle.Path, idle.Args, &syscall.ProcAttr{Sys: attr})
	if err != nil {
		return err
	}
	_ = unix.Kill(pid, unix.SIGKILL)
	for { // a tracer also hears of its child's stop
		var status unix.WaitStatus
		if _, err := unix.Wait4(pid, &status, 0, nil); err != unix.EINTR && (err != nil || !status.Stopped()) {
			return nil
		}
	}
}

// CheckExecMem does what the sentry does with the code that it writes at its start.
func CheckExecMem() error {
	page, err := unix.Mmap(-1, 0, os.Getpagesize(), unix.PROT_READ|unix.PROT_WRITE, unix.MAP_PRIVATE|unix.MAP_ANON)
	if err != nil {
		return nil // not a matter of permissions
	}
	defer unix.Munmap(page)
	if errors.Is(unix.Mprotect(page, unix.PROT_READ|unix.PROT_EXEC), os.ErrPermission) {
		return ErrNoExecMem
	}
	return nil
}
