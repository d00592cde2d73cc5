package native

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"syscall"
	"unsafe"

	"github.com/opencontainers/runtime-spec/specs-go"
	"golang.org/x/sys/unix"
)

// step is a system call whose arguments are known in advance. A process is confined by a list of them, so that a
// launcher and a forked process, which can run no other Go code, do the same.
type step struct {
	trap uintptr
	args [6]uintptr
	// memory keeps what an argument points to alive, and on the heap, where it does not move.
	memory any
	// explain turns the call's failure into the error for the user.
	explain func(unix.Errno) error
}

// call returns the step of a system call. what is the action that its error names.
func call(what string, trap uintptr, args ...uintptr) step {
	s := step{trap: trap, explain: func(errno unix.Errno) error { return fmt.Errorf("%s: %w", what, errno) }}
	copy(s.args[:], args)
	return s
}

// pointing returns a step with a pointer as one of its arguments.
func (s step) pointing(arg int, to unsafe.Pointer) step {
	s.memory = []any{s.memory, to}
	s.args[arg] = uintptr(to)
	return s
}

// run makes the call, and affects only the calling thread. Go's own functions would change the IDs of all threads.
//
//go:nosplit
//go:norace
func (s *step) run() unix.Errno {
	_, _, errno := syscall.RawSyscall6(s.trap, s.args[0], s.args[1], s.args[2], s.args[3], s.args[4], s.args[5])
	return errno
}

// runAll runs steps on the calling thread, to which the goroutine must be locked, until one fails.
func runAll(steps []step) error {
	for i := range steps {
		if errno := steps[i].run(); errno != 0 {
			return steps[i].explain(errno)
		}
	}
	return nil
}

// capabilities has the names in the order of their numbers.
const capabilities = `CHOWN DAC_OVERRIDE DAC_READ_SEARCH FOWNER FSETID KILL SETGID SETUID SETPCAP LINUX_IMMUTABLE
	NET_BIND_SERVICE NET_BROADCAST NET_ADMIN NET_RAW IPC_LOCK IPC_OWNER SYS_MODULE SYS_RAWIO SYS_CHROOT SYS_PTRACE
	SYS_PACCT SYS_ADMIN SYS_BOOT SYS_NICE SYS_RESOURCE SYS_TIME SYS_TTY_CONFIG MKNOD LEASE AUDIT_WRITE AUDIT_CONTROL
	SETFCAP MAC_OVERRIDE MAC_ADMIN SYSLOG WAKE_ALARM BLOCK_SUSPEND AUDIT_READ PERFMON BPF CHECKPOINT_RESTORE`

// capabilitySet has a bit for each capability.
type capabilitySet uint64

func capabilitySetOf(names []string) (set capabilitySet) {
	for i, name := range strings.Fields(capabilities) {
		if slices.Contains(names, "CAP_"+name) {
			set |= 1 << i
		}
	}
	return set
}

// numbers returns the capabilities in the set.
func (set capabilitySet) numbers() (all []uintptr) {
	for i := range uintptr(64) {
		if set&(1<<i) != 0 {
			all = append(all, i)
		}
	}
	return all
}

// noSetuidFixup is a securebit. With it, access(2) counts the capabilities of a user other than root.
const noSetuidFixup = 1 << 2

// secureBits returns the step that sets the process' securebits, if it needs any.
func (c Config) secureBits() []step {
	hasAmbient := c.Process.Capabilities != nil && len(c.Process.Capabilities.Ambient) > 0
	if !c.Emulated && !hasAmbient {
		return nil
	}
	return []step{call("set the securebits", unix.SYS_PRCTL, unix.PR_SET_SECUREBITS, noSetuidFixup)}
}

// confinement returns the steps that give a thread with the caller's privileges the process' user, capabilities and
// filters.
func (c Config) confinement() (steps []step, err error) {
	p := c.Process
	var had [2]unix.CapUserData
	if err := unix.Capget(&unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}, &had[0]); err != nil {
		return nil, fmt.Errorf("read the capabilities: %w", err)
	}
	known := capabilitySet(had[0].Permitted) | capabilitySet(had[1].Permitted)<<32 // an older kernel lacks some
	for _, i := range (known &^ capabilitySetOf(p.Capabilities.Bounding)).numbers() {
		steps = append(steps, call("drop capabilities", unix.SYS_PRCTL, unix.PR_CAPBSET_DROP, i))
	}
	if !c.Emulated {
		// A filter needs CAP_SYS_ADMIN, so the capabilities stay a moment longer.
		steps = append(steps, call("keep the capabilities", unix.SYS_PRCTL, unix.PR_SET_KEEPCAPS, 1))
		steps = append(steps, becomeUser(p.User)...)
		steps = append(steps, setCapabilities(had))
	}
	if p.NoNewPrivileges {
		steps = append(steps, call("set no_new_privs", unix.SYS_PRCTL, unix.PR_SET_NO_NEW_PRIVS, 1))
	}
	steps = append(steps, installFilters(c.Filters)...)
	own := known & capabilitySetOf(p.Capabilities.Permitted)
	ambient := known & capabilitySetOf(p.Capabilities.Ambient)
	steps = append(steps, setCapabilities([2]unix.CapUserData{ // the ambient set shrinks with these
		{Effective: uint32(own), Permitted: uint32(own), Inheritable: uint32(ambient)},
		{Effective: uint32(own >> 32), Permitted: uint32(own >> 32), Inheritable: uint32(ambient >> 32)},
	}))
	for _, i := range ambient.numbers() {
		steps = append(steps,
			call("set the ambient capabilities", unix.SYS_PRCTL, unix.PR_CAP_AMBIENT, unix.PR_CAP_AMBIENT_RAISE, i))
	}
	return steps, nil
}

func setCapabilities(sets [2]unix.CapUserData) step {
	header := &unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}
	s := call("set the capabilities", unix.SYS_CAPSET)
	return s.pointing(0, unsafe.Pointer(header)).pointing(1, unsafe.Pointer(&sets))
}

var errOutsideOfRange = errors.New(
	"it or one of its groups is outside of the account's range (/etc/subuid, /etc/subgid)")

// becomeUser returns the steps that change a thread's IDs.
func becomeUser(u specs.User) (steps []step) {
	what := fmt.Sprintf("become user %d:%d", u.UID, u.GID)
	if groups := u.AdditionalGids; len(groups) > 0 { // else it keeps the account's groups, which have no IDs here
		s := call(what, unix.SYS_SETGROUPS, uintptr(len(groups)))
		steps = append(steps, s.pointing(1, unsafe.Pointer(&groups[0])))
	}
	uid, gid := uintptr(u.UID), uintptr(u.GID)
	steps = append(steps, call(what, unix.SYS_SETRESGID, gid, gid, gid), call(what, unix.SYS_SETRESUID, uid, uid, uid))
	for i := range steps {
		steps[i].explain = func(errno unix.Errno) error {
			if errno == unix.EINVAL {
				return fmt.Errorf("%s: %w", what, errOutsideOfRange)
			}
			return fmt.Errorf("%s: %w", what, errno)
		}
	}
	return steps
}

// installFilters returns the steps that add seccomp filters to a thread.
func installFilters(filters [][]byte) (steps []step) {
	for _, f := range filters {
		program := &unix.SockFprog{
			Len: uint16(len(f) / unix.SizeofSockFilter), Filter: (*unix.SockFilter)(unsafe.Pointer(&f[0])),
		}
		// As in Docker, a filter does not switch on the costly defence against speculative store bypass.
		s := call("install a seccomp filter", unix.SYS_SECCOMP, unix.SECCOMP_SET_MODE_FILTER,
			unix.SECCOMP_FILTER_FLAG_SPEC_ALLOW)
		steps = append(steps, s.pointing(2, unsafe.Pointer(program)))
	}
	return steps
}
