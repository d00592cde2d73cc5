package supervisor

import (
	"errors"
	"unsafe"

	"golang.org/x/sys/unix"
)

// skip makes a stopped call return a result without running.
func skip(tid int, _ call, result int64) error {
	var regs unix.PtraceRegs
	return errors.Join(
		ptrace(unix.PTRACE_POKEUSR, tid, unsafe.Offsetof(regs.Orig_rax), ^uintptr(0)),
		ptrace(unix.PTRACE_POKEUSR, tid, unsafe.Offsetof(regs.Rax), uintptr(result)),
	)
}
