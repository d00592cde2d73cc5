package supervisor

import (
	"errors"
	"unsafe"

	"golang.org/x/sys/unix"
)

const sysStat, sysLstat, sysOpen = unix.SYS_STAT, unix.SYS_LSTAT, unix.SYS_OPEN

// skip makes a stopped call return a result. If the call has not run yet, it never does.
func skip(tid int, _ call, result int64) error {
	var regs unix.PtraceRegs
	return errors.Join(
		ptrace(unix.PTRACE_POKEUSR, tid, unsafe.Offsetof(regs.Orig_rax), ^uintptr(0)),
		ptrace(unix.PTRACE_POKEUSR, tid, unsafe.Offsetof(regs.Rax), uintptr(result)),
	)
}
