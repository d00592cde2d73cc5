package supervisor

import (
	"errors"
	"unsafe"

	"golang.org/x/sys/unix"
)

// Sets of registers, as in linux/elf.h.
const (
	generalRegisters = 1
	callNumber       = 0x404
)

// This architecture lacks these calls.
const sysStat, sysLstat, sysOpen = -2, -3, -4

// skip makes a stopped call return a result, which is in the first register. If the call has not run yet, it never
// does.
func skip(tid int, c call, result int64) error {
	set := func(registers uintptr, value int64, size uint64) error {
		first := unix.Iovec{Base: (*byte)(unsafe.Pointer(&value)), Len: size}
		return ptraceAt(unix.PTRACE_SETREGSET, tid, registers, unsafe.Pointer(&first))
	}
	size := uint64(4)
	if c.wide() {
		size = 8
	}
	return errors.Join(set(callNumber, -1, 4), set(generalRegisters, result, size))
}
