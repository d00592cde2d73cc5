package gofer

import (
	"time"

	"golang.org/x/sys/unix"
	"gvisor.dev/gvisor/pkg/abi/linux"
	"gvisor.dev/gvisor/pkg/log"
	"gvisor.dev/gvisor/pkg/seccomp"
	"gvisor.dev/gvisor/runsc/config"
	"gvisor.dev/gvisor/runsc/gofer/fs/filter"
)

func installFilter(sockets bool) error {
	time.AfterFunc(time.Hour, func() {}).Stop() // Go makes its epoll with the first timer, which the filter forbids
	defer log.SetTarget(log.Log().Emitter)
	log.SetLevel(log.Warning)
	log.SetTarget(&log.MultiEmitter{}) // gVisor warns about each filter that it has not compiled in advance
	return filter.Install(filter.Options{
		UDSOpenEnabled:   sockets,
		UDSCreateEnabled: sockets,
		HostFS:           filter.HostFSReadWrite,
		CgoEnabled:       config.CgoEnabled,
		ExtraRules:       []seccomp.SyscallRules{extraRules()},
	})
}

// extraRules allow the system calls that this server needs and gVisor's filter lacks: those that follow the links in
// /proc/self/fd, the one that makes a named pipe, and the C library's.
func extraRules() seccomp.SyscallRules {
	workingDir := unix.AT_FDCWD // a negative constant cannot be converted
	inWorkingDir, anything := seccomp.EqualTo(workingDir), seccomp.AnyValue{}

	own := seccomp.MakeSyscallRules(map[uintptr]seccomp.SyscallRule{
		unix.SYS_GETXATTR:    seccomp.MatchAll{},
		unix.SYS_SETXATTR:    seccomp.MatchAll{},
		unix.SYS_LISTXATTR:   seccomp.MatchAll{},
		unix.SYS_REMOVEXATTR: seccomp.MatchAll{},
		unix.SYS_FCHMODAT:    seccomp.PerArg{inWorkingDir},
		unix.SYS_NEWFSTATAT:  seccomp.PerArg{inWorkingDir, anything, anything, seccomp.EqualTo(0)},
		unix.SYS_UTIMENSAT:   seccomp.PerArg{inWorkingDir, anything, anything, seccomp.EqualTo(0)},
		unix.SYS_LINKAT: seccomp.PerArg{
			inWorkingDir, anything, seccomp.NonNegativeFD{}, anything, seccomp.EqualTo(unix.AT_SYMLINK_FOLLOW),
		},
		unix.SYS_MKNODAT: seccomp.PerArg{
			seccomp.NonNegativeFD{}, anything, seccomp.MaskedEqual(unix.S_IFMT, unix.S_IFIFO), seccomp.EqualTo(0),
		},
	})
	return own.Merge(libcRules())
}

// libcRules allow the locks of the C library, which starts the threads of a program that is built with cgo. gVisor's
// filter requires the fifth argument of these two operations to be zero. Linux ignores it, and glibc does not set it.
func libcRules() seccomp.SyscallRules {
	return seccomp.MakeSyscallRules(map[uintptr]seccomp.SyscallRule{
		unix.SYS_FUTEX: seccomp.Or{
			seccomp.PerArg{seccomp.AnyValue{}, seccomp.EqualTo(linux.FUTEX_WAIT | linux.FUTEX_PRIVATE_FLAG)},
			seccomp.PerArg{seccomp.AnyValue{}, seccomp.EqualTo(linux.FUTEX_WAKE | linux.FUTEX_PRIVATE_FLAG)},
		},
	})
}
