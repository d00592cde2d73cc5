// Package inherited finds the descriptors that a process has inherited. It imports so little that it is initialized
// before gVisor, which opens some of its own.
package inherited

import "syscall"

// Descriptors are those beyond the standard streams. Go's runtime opens its own with close-on-exec.
var Descriptors []int

func init() {
	for fd := 3; fd < 1024; fd++ {
		flags, _, errno := syscall.Syscall(syscall.SYS_FCNTL, uintptr(fd), syscall.F_GETFD, 0)
		if errno == 0 && flags&syscall.FD_CLOEXEC == 0 {
			Descriptors = append(Descriptors, fd)
		}
	}
}
