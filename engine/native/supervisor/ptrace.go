package supervisor

import (
	"unsafe"

	"golang.org/x/sys/unix"
)

// call is struct ptrace_syscall_info.
type call struct {
	op     uint8 // the kind of the stop
	arch   uint32
	_      [2]uint64
	number int64 // after the call, its result
	args   [6]uint64
	data   uint32 // of the filter's result
}

// wide reports whether a program of 64 bits has made the call.
func (c call) wide() bool { return c.arch&0x80000000 != 0 }

func ptrace(request, tid int, addr, data uintptr) error {
	if _, _, errno := unix.Syscall6(unix.SYS_PTRACE, uintptr(request), uintptr(tid), addr, data, 0, 0); errno != 0 {
		return errno
	}
	return nil
}

// ptraceAt is ptrace for requests whose data is in memory.
func ptraceAt(request, tid int, addr uintptr, data unsafe.Pointer) error {
	_, _, errno := unix.Syscall6(unix.SYS_PTRACE, uintptr(request), uintptr(tid), addr, uintptr(data), 0, 0)
	if errno != 0 {
		return errno
	}
	return nil
}

// stoppedCall returns the call at which a thread has stopped.
func stoppedCall(tid int) (c call, err error) {
	err = ptraceAt(unix.PTRACE_GET_SYSCALL_INFO, tid, unsafe.Sizeof(c), unsafe.Pointer(&c))
	for i := 0; i < len(c.args) && !c.wide(); i++ {
		c.args[i] = uint64(uint32(c.args[i]))
	}
	return c, err
}

// fromKernel reports whether the signal at which a thread has stopped was sent by no process.
func fromKernel(tid int) bool {
	var info unix.Siginfo
	return ptraceAt(unix.PTRACE_GETSIGINFO, tid, 0, unsafe.Pointer(&info)) == nil && info.Code > 0
}

// read and write copy values from and to the memory of a thread.
func read[T any](tid int, addr uint64, to []T) unix.Errno {
	return transfer(unix.ProcessVMReadv, tid, addr, to)
}

func write[T any](tid int, addr uint64, from []T) unix.Errno {
	return transfer(unix.ProcessVMWritev, tid, addr, from)
}

// readText returns a path, or another C string of that length.
func readText(tid int, addr uint64) string {
	text := make([]byte, unix.PathMax)
	_ = read(tid, addr, text) // at the end of a mapping, it has read what is before that
	return unix.ByteSliceToString(text)
}

func transfer[T any](
	copy func(int, []unix.Iovec, []unix.RemoteIovec, uint) (int, error), tid int, addr uint64, values []T,
) unix.Errno {
	if len(values) == 0 {
		return 0
	}
	size := len(values) * int(unsafe.Sizeof(values[0]))
	local := unix.Iovec{Base: (*byte)(unsafe.Pointer(&values[0])), Len: uint64(size)}
	if n, _ := copy(tid, []unix.Iovec{local}, []unix.RemoteIovec{{Base: uintptr(addr), Len: size}}, 0); n != size {
		return unix.EFAULT
	}
	return 0
}
