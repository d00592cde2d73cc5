// Package closed imitates machines that restrict an account. It runs a command under a seccomp filter, which all
// its descendants inherit. That takes no privileges, and sets no_new_privs, so newuidmap fails under every filter.
//
// The command integration/internal/closed/run does the same for scripts.
package closed

import (
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"strings"
	"unsafe"

	"golang.org/x/sys/unix"
)

// What a filter can refuse. Several are joined by commas.
const (
	// Namespaces includes mounts and chroot, as in Docker's default profile for a container without capabilities.
	Namespaces = "namespaces"
	// Ptrace is what kernel.yama.ptrace_scope=3 forbids.
	Ptrace = "ptrace"
	// Landlock is missing, as in a kernel without it.
	Landlock = "landlock"
)

// marker is the first argument of a process that installs a filter, and then executes another program.
const marker = "meshswarm-closed"

func init() {
	if len(os.Args) > 3 && os.Args[1] == marker {
		fmt.Fprintln(os.Stderr, "closed:", Exec(os.Args[2], os.Args[3:]))
		os.Exit(1)
	}
}

// Args returns a command line that runs argv under a filter. Its program is the calling one.
func Args(refuse string, argv ...string) []string {
	self, err := os.Executable()
	if err != nil {
		self = os.Args[0]
	}
	return append([]string{self, marker, refuse}, argv...)
}

// Exec replaces this process with argv under a filter. It only returns with an error.
func Exec(refuse string, argv []string) error {
	path, err := exec.LookPath(argv[0])
	if err != nil {
		return err
	}
	if err := Install(refuse); err != nil {
		return err
	}
	return unix.Exec(path, argv, os.Environ())
}

// Install puts all threads of this process under a filter.
func Install(refuse string) error {
	code, err := filter(refuse)
	if err != nil {
		return err
	}
	runtime.LockOSThread() // no_new_privs is this thread's at first
	defer runtime.UnlockOSThread()
	if err := unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0); err != nil {
		return fmt.Errorf("set no_new_privs: %w", err)
	}
	program := unix.SockFprog{Len: uint16(len(code)), Filter: &code[0]}
	_, _, errno := unix.Syscall(unix.SYS_SECCOMP, unix.SECCOMP_SET_MODE_FILTER, unix.SECCOMP_FILTER_FLAG_TSYNC,
		uintptr(unsafe.Pointer(&program)))
	if errno != 0 {
		return fmt.Errorf("install the filter: %w", errno)
	}
	return nil
}

// filter does not look at the architecture of a call: it imitates a policy, and is none.
func filter(refuse string) ([]unix.SockFilter, error) {
	const (
		load, equals = unix.BPF_LD | unix.BPF_W | unix.BPF_ABS, unix.BPF_JMP | unix.BPF_JEQ
		// number and firstArgument are offsets in the kernel's seccomp_data.
		number, firstArgument = 0, 16
		newNamespace          = unix.CLONE_NEWUSER | unix.CLONE_NEWNS | unix.CLONE_NEWNET | unix.CLONE_NEWPID |
			unix.CLONE_NEWIPC | unix.CLONE_NEWUTS | unix.CLONE_NEWCGROUP
	)
	fail := func(errno unix.Errno) unix.SockFilter {
		return unix.SockFilter{Code: unix.BPF_RET, K: unix.SECCOMP_RET_ERRNO | uint32(errno)}
	}
	var code []unix.SockFilter
	deny := func(errno unix.Errno, calls ...uint32) {
		for _, call := range calls {
			code = append(code, unix.SockFilter{Code: equals, K: call, Jf: 1}, fail(errno))
		}
	}
	for what := range strings.SplitSeq(refuse, ",") {
		code = append(code, unix.SockFilter{Code: load, K: number})
		switch what {
		case Namespaces:
			deny(unix.EPERM, unix.SYS_UNSHARE, unix.SYS_SETNS, unix.SYS_MOUNT, unix.SYS_UMOUNT2, unix.SYS_CHROOT,
				unix.SYS_PIVOT_ROOT, unix.SYS_FSOPEN, unix.SYS_FSMOUNT, unix.SYS_FSPICK, unix.SYS_OPEN_TREE,
				unix.SYS_MOVE_MOUNT, unix.SYS_MOUNT_SETATTR)
			deny(unix.ENOSYS, unix.SYS_CLONE3) // its flags are out of a filter's sight
			code = append(code,
				unix.SockFilter{Code: equals, K: unix.SYS_CLONE, Jf: 3},
				unix.SockFilter{Code: load, K: firstArgument},
				unix.SockFilter{Code: unix.BPF_JMP | unix.BPF_JSET, K: newNamespace, Jf: 1},
				fail(unix.EPERM))
		case Ptrace:
			deny(unix.EPERM, unix.SYS_PTRACE)
		case Landlock:
			deny(unix.ENOSYS, unix.SYS_LANDLOCK_CREATE_RULESET, unix.SYS_LANDLOCK_ADD_RULE,
				unix.SYS_LANDLOCK_RESTRICT_SELF)
		default:
			return nil, fmt.Errorf("cannot refuse %q: there are %s, %s and %s", what, Namespaces, Ptrace, Landlock)
		}
	}
	return append(code, unix.SockFilter{Code: unix.BPF_RET, K: unix.SECCOMP_RET_ALLOW}), nil
}
