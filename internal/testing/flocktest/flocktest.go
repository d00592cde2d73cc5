// Package flocktest makes flock(2) fail in tests, as it does on network file systems.
package flocktest

import (
	"runtime"
	"testing"
	"unsafe"

	"golang.org/x/sys/unix"
)

// Any stands for both kinds of lock.
const Any = unix.LOCK_SH | unix.LOCK_EX

// Refuse makes the calling goroutine's requests for some kinds of lock fail with errno, until that goroutine ends.
// Other goroutines are not affected.
func Refuse(t *testing.T, kinds uint32, errno unix.Errno) {
	t.Helper()
	runtime.LockOSThread() // never undone, so that the thread and its filter end with the goroutine

	const number, secondArgument = 0, 24 // offsets in struct seccomp_data
	filter := []unix.SockFilter{
		{Code: unix.BPF_LD | unix.BPF_W | unix.BPF_ABS, K: number},
		{Code: unix.BPF_JMP | unix.BPF_JEQ, K: unix.SYS_FLOCK, Jf: 3},
		{Code: unix.BPF_LD | unix.BPF_W | unix.BPF_ABS, K: secondArgument},
		{Code: unix.BPF_JMP | unix.BPF_JSET, K: kinds, Jf: 1},
		{Code: unix.BPF_RET, K: unix.SECCOMP_RET_ERRNO | uint32(errno)},
		{Code: unix.BPF_RET, K: unix.SECCOMP_RET_ALLOW},
	}
	if err := unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0); err != nil {
		t.Fatal(err)
	}
	program := unix.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]}
	_, _, err := unix.RawSyscall(unix.SYS_SECCOMP, unix.SECCOMP_SET_MODE_FILTER, 0, uintptr(unsafe.Pointer(&program)))
	if err != 0 {
		t.Fatalf("install a seccomp filter: %v", err)
	}
}
