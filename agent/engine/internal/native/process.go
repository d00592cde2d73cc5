package native

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"unsafe"

	"github.com/opencontainers/runtime-spec/specs-go"
	"golang.org/x/sys/unix"
)

// capabilities has the names in the order of their numbers.
const capabilities = `CHOWN DAC_OVERRIDE DAC_READ_SEARCH FOWNER FSETID KILL SETGID SETUID SETPCAP LINUX_IMMUTABLE
	NET_BIND_SERVICE NET_BROADCAST NET_ADMIN NET_RAW IPC_LOCK IPC_OWNER SYS_MODULE SYS_RAWIO SYS_CHROOT SYS_PTRACE
	SYS_PACCT SYS_ADMIN SYS_BOOT SYS_NICE SYS_RESOURCE SYS_TIME SYS_TTY_CONFIG MKNOD LEASE AUDIT_WRITE AUDIT_CONTROL
	SETFCAP MAC_OVERRIDE MAC_ADMIN SYSLOG WAKE_ALARM BLOCK_SUSPEND AUDIT_READ PERFMON BPF CHECKPOINT_RESTORE`

// Resource returns the number of a resource limit such as RLIMIT_CORE, or -1.
func Resource(name string) int {
	const all = "CPU FSIZE DATA STACK CORE RSS NPROC NOFILE MEMLOCK AS LOCKS SIGPENDING MSGQUEUE NICE RTPRIO RTTIME"
	return slices.Index(strings.Fields(all), strings.TrimPrefix(name, "RLIMIT_"))
}

// noSetuidFixup is a securebit. With it, access(2) counts the capabilities of a user other than root.
const noSetuidFixup = 1 << 2

// become replaces this program with the process, and returns only if it fails.
func (c Config) become() error {
	p := c.Process
	hasAmbient := p.Capabilities != nil && len(p.Capabilities.Ambient) > 0
	if c.Emulated || hasAmbient {
		if err := unix.Prctl(unix.PR_SET_SECUREBITS, noSetuidFixup, 0, 0, 0); err != nil {
			return fmt.Errorf("set the securebits: %w", err)
		}
	}
	if p.Capabilities == nil {
		if err := install(c.Filters); err != nil {
			return err
		}
		return execute(p)
	}
	if err := prepare(p, c.Emulated); err != nil {
		return err
	}
	if err := c.dropPrivileges(); err != nil {
		return err
	}
	if c.Container != nil { // a change of the user has cleared it
		_ = unix.Prctl(unix.PR_SET_PDEATHSIG, uintptr(unix.SIGKILL), 0, 0, 0)
	}
	return execute(p)
}

// prepare gives the process its working directory, its limits and its streams.
func prepare(p *specs.Process, emulated bool) error {
	unix.Umask(0o022)
	cwd, err := unix.Openat2(unix.AT_FDCWD, p.Cwd,
		&unix.OpenHow{Flags: unix.O_PATH | unix.O_CLOEXEC, Resolve: unix.RESOLVE_NO_MAGICLINKS})
	if err == nil {
		err = unix.Fchdir(cwd)
	}
	if err != nil {
		return fmt.Errorf("change to the working directory %s: %w", p.Cwd, err)
	}
	for fd := range 3 {
		if err := ownStream(fd, p.User.UID, emulated); err != nil {
			return fmt.Errorf("prepare descriptor %d: %w", fd, err)
		}
	}
	for _, l := range p.Rlimits {
		if err := unix.Setrlimit(Resource(l.Type), &unix.Rlimit{Cur: l.Soft, Max: l.Hard}); err != nil {
			return fmt.Errorf("set the limit %s: %w", l.Type, err)
		}
	}
	return nil
}

// ownStream prepares a standard descriptor. It reopens a device by its path in the container, so that it has a name
// there and the protection of the container's mount. It chowns pipes and terminals to the user, who can then open
// /dev/stdout.
func ownStream(fd int, uid uint32, emulated bool) error {
	var st unix.Stat_t
	if err := unix.Fstat(fd, &st); err != nil {
		return err
	}
	null := st.Rdev == unix.Mkdev(1, 3)
	if st.Mode&unix.S_IFMT == unix.S_IFCHR {
		name := "/dev/null"
		if !null {
			name = fmt.Sprintf("/dev/pts/%d", unix.Minor(st.Rdev))
		}
		again, err := unix.Open(name, unix.O_RDWR|unix.O_NOCTTY|unix.O_CLOEXEC, 0)
		if err != nil {
			return err
		}
		if found := (unix.Stat_t{}); unix.Fstat(again, &found) != nil || found.Rdev != st.Rdev {
			return fmt.Errorf("%s is not that device", name)
		}
		if err := errors.Join(unix.Dup3(again, fd, 0), unix.Close(again)); err != nil {
			return err
		}
	}
	if null || emulated {
		return nil
	}
	if err := unix.Fchown(fd, int(uid), -1); !errors.Is(err, unix.EINVAL) { // setUser explains EINVAL
		return err
	}
	return nil
}

// dropPrivileges gives this thread the process' user, capabilities and filters.
func (c Config) dropPrivileges() error {
	p := c.Process
	header, had := unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}, [2]unix.CapUserData{}
	if err := unix.Capget(&header, &had[0]); err != nil {
		return err
	}
	known := uint64(had[0].Permitted) | uint64(had[1].Permitted)<<32 // an older kernel lacks some
	mask := func(names []string) (m uint64) {
		for i, name := range strings.Fields(capabilities) {
			if slices.Contains(names, "CAP_"+name) {
				m |= 1 << i
			}
		}
		return m & known
	}
	each := func(m uint64, do func(capability uintptr) error) (err error) {
		for i := range uintptr(64) {
			if m&(1<<i) != 0 {
				err = errors.Join(err, do(i))
			}
		}
		return err
	}
	drop := func(i uintptr) error { return unix.Prctl(unix.PR_CAPBSET_DROP, i, 0, 0, 0) }
	if err := each(known&^mask(p.Capabilities.Bounding), drop); err != nil {
		return fmt.Errorf("drop capabilities: %w", err)
	}
	if !c.Emulated {
		// A filter needs CAP_SYS_ADMIN, so the capabilities stay a moment longer.
		err := unix.Prctl(unix.PR_SET_KEEPCAPS, 1, 0, 0, 0)
		if err := errors.Join(err, setUser(p.User), unix.Capset(&header, &had[0])); err != nil {
			return fmt.Errorf("become user %d:%d: %w", p.User.UID, p.User.GID, err)
		}
	}
	if p.NoNewPrivileges {
		if err := unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0); err != nil {
			return err
		}
	}
	if err := install(c.Filters); err != nil {
		return err
	}
	own := mask(p.Capabilities.Permitted)
	ambient := mask(p.Capabilities.Ambient)
	sets := [2]unix.CapUserData{
		{Effective: uint32(own), Permitted: uint32(own), Inheritable: uint32(ambient)},
		{Effective: uint32(own >> 32), Permitted: uint32(own >> 32), Inheritable: uint32(ambient >> 32)},
	}
	if err := unix.Capset(&header, &sets[0]); err != nil { // the ambient set shrinks with these
		return fmt.Errorf("set the capabilities: %w", err)
	}
	return each(ambient, func(i uintptr) error {
		return unix.Prctl(unix.PR_CAP_AMBIENT, unix.PR_CAP_AMBIENT_RAISE, i, 0, 0)
	})
}

// setUser changes the IDs of this thread only. Go's own functions would stop all threads for each call.
func setUser(u specs.User) error {
	uid, gid := uintptr(u.UID), uintptr(u.GID)
	var errno unix.Errno
	if len(u.AdditionalGids) > 0 { // else it keeps the account's groups, which have no IDs here
		_, _, errno = unix.RawSyscall(unix.SYS_SETGROUPS, uintptr(len(u.AdditionalGids)),
			uintptr(unsafe.Pointer(unsafe.SliceData(u.AdditionalGids))), 0)
	}
	if errno == 0 {
		_, _, errno = unix.RawSyscall(unix.SYS_SETRESGID, gid, gid, gid)
	}
	if errno == 0 {
		_, _, errno = unix.RawSyscall(unix.SYS_SETRESUID, uid, uid, uid)
	}
	switch errno {
	case 0:
		return nil
	case unix.EINVAL:
		return errors.New("it or one of its groups is outside of the account's range (/etc/subuid, /etc/subgid)")
	}
	return errno
}

// install adds seccomp filters to this thread.
func install(filters [][]byte) error {
	for _, f := range filters {
		program := unix.SockFprog{
			Len: uint16(len(f) / unix.SizeofSockFilter), Filter: (*unix.SockFilter)(unsafe.Pointer(&f[0])),
		}
		// As in Docker, a filter does not switch on the costly defence against speculative store bypass.
		_, _, errno := unix.RawSyscall(unix.SYS_SECCOMP, unix.SECCOMP_SET_MODE_FILTER,
			unix.SECCOMP_FILTER_FLAG_SPEC_ALLOW, uintptr(unsafe.Pointer(&program)))
		if errno != 0 {
			return fmt.Errorf("install a seccomp filter: %w", errno)
		}
	}
	return nil
}

// execute starts the process' program in place of this one. Its errors are runc's: the docker command knows them.
func execute(p *specs.Process) error {
	for _, v := range p.Env {
		if path, ok := strings.CutPrefix(v, "PATH="); ok {
			_ = os.Setenv("PATH", path)
		}
	}
	program, err := exec.LookPath(p.Args[0])
	if err != nil && !errors.Is(err, exec.ErrDot) {
		return err
	}
	return fmt.Errorf("exec %s: %w", program, unix.Exec(program, p.Args, p.Env))
}

// ExitCode returns Docker's exit code for a program that could not be started.
func ExitCode(err error) int {
	_, launcherMissedFile := errors.AsType[notFoundError](err)
	if launcherMissedFile || errors.Is(err, exec.ErrNotFound) || errors.Is(err, unix.ENOENT) {
		return 127
	}
	return 126
}
