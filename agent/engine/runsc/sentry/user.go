package sentry

import (
	"fmt"
	"os"
	"unsafe"

	"golang.org/x/sys/unix"
	"gvisor.dev/gvisor/runsc/flag"
)

// Without privileges, an account can be a single user in a user namespace. gVisor's own processes must run as that
// user; upstream has them run as the container's first user, who may be root while the account is mapped to another.

// RunAsMapped sets the flags of the user and group that the process takes on.
//
// Deprecated: the engine runs gVisor as root of the user namespace, and its file server records owners.
func RunAsMapped(f *flag.FlagSet) {
	single := false
	for _, id := range []string{"uid", "gid"} {
		data, err := os.ReadFile("/proc/self/" + id + "_map")
		var inside, outside, size uint32
		if err != nil { // it has its own root already
			return
		}
		if n, _ := fmt.Sscan(string(data), &inside, &outside, &size); n == 3 && size == 1 {
			_ = f.Set(id, fmt.Sprint(inside))
			single = true
		}
	}
	if single {
		keepOwners()
	}
}

// keepOwners makes changes of a file's owner on the host succeed without effect, for this process and those that it
// starts. There is only one user, so they would fail, and with them the creation of each file by another user of the
// container. gVisor's own filter comes on top.
func keepOwners() {
	filter := []unix.SockFilter{
		{Code: unix.BPF_LD | unix.BPF_W | unix.BPF_ABS}, // the number of the system call
		{Code: unix.BPF_JMP | unix.BPF_JEQ | unix.BPF_K, K: unix.SYS_FCHOWNAT, Jf: 1},
		{Code: unix.BPF_RET | unix.BPF_K, K: seccompErrno}, // error 0: success
		{Code: unix.BPF_RET | unix.BPF_K, K: seccompAllow},
	}
	program := unix.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]}
	// Without it, files in volumes can only be created by the user whom the account is mapped to.
	if unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0) == nil {
		_, _, _ = unix.Syscall(unix.SYS_SECCOMP, unix.SECCOMP_SET_MODE_FILTER, unix.SECCOMP_FILTER_FLAG_TSYNC,
			uintptr(unsafe.Pointer(&program)))
	}
}

// Results of a filter, as in linux/seccomp.h.
const (
	seccompErrno = 0x00050000
	seccompAllow = 0x7fff0000
)
