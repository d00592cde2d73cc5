// Package landlock starts processes under Landlock, which takes the place of a chroot and of a PID namespace on
// machines that allow neither.
//
// A confined process opens only the files that its Rules name, and traces only its own descendants. Later versions of
// Landlock also keep it from TCP (4), from signalling others (6), and from sockets with a path (9).
//
// The package makes Landlock's three calls itself: go-landlock takes no descriptors, and links C code that handles
// signals into every build with cgo.
package landlock

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"strconv"
	"strings"
	"unsafe"

	"golang.org/x/sys/unix"
)

// name is argv[0] of a process that confines itself, and then executes another program.
const name = "meshswarm-confine"

// ErrNoLandlock is wrapped by the error of Check.
var ErrNoLandlock = errors.New("this machine has no Landlock of version 2 or later (Linux 5.19)")

// Version returns the version of Landlock that this process can use; 0: none.
func Version() int {
	v, _, errno := unix.Syscall(unix.SYS_LANDLOCK_CREATE_RULESET, 0, 0, unix.LANDLOCK_CREATE_RULESET_VERSION)
	if errno != 0 {
		return 0
	}
	return int(v)
}

// Check returns why processes cannot be confined here, or nil. Version 1 refuses every rename into another directory.
func Check() error {
	if Version() < 2 {
		return ErrNoLandlock
	}
	return nil
}

// Access is what a process may do with a file, or below a directory.
type Access uint64

// The kinds of access. A socket below a path can be connected to with either.
const (
	Read Access = unix.LANDLOCK_ACCESS_FS_READ_FILE | unix.LANDLOCK_ACCESS_FS_READ_DIR | resolveUnix
	// Execute includes Read.
	Execute = Read | unix.LANDLOCK_ACCESS_FS_EXECUTE
	// Write includes Read. It makes no devices.
	Write = (unix.LANDLOCK_ACCESS_FS_TRUNCATE<<1 - 1 | Read) &^ (unix.LANDLOCK_ACCESS_FS_EXECUTE | MakeDevices)
	// MakeDevices allows creating device files, which also needs a capability.
	MakeDevices Access = unix.LANDLOCK_ACCESS_FS_MAKE_CHAR | unix.LANDLOCK_ACCESS_FS_MAKE_BLOCK

	resolveUnix = unix.LANDLOCK_ACCESS_FS_RESOLVE_UNIX
	ofFiles     = unix.LANDLOCK_ACCESS_FS_EXECUTE | unix.LANDLOCK_ACCESS_FS_WRITE_FILE | resolveUnix |
		unix.LANDLOCK_ACCESS_FS_READ_FILE | unix.LANDLOCK_ACCESS_FS_TRUNCATE
)

// Rules are what a process may reach. The methods of nil Rules confine nothing.
type Rules struct {
	set     *os.File
	handled Access
}

// NoNetwork is the argument of New for a process that may neither bind nor connect TCP sockets.
const NoNetwork = false

// New returns rules that allow no file. With network, the process may bind and connect TCP sockets.
func New(network bool) (*Rules, error) {
	if err := Check(); err != nil {
		return nil, err
	}
	attr := unix.LandlockRulesetAttr{Handled_access_fs: unix.LANDLOCK_ACCESS_FS_REFER<<1 - 1}
	version := Version()
	for since, access := range map[int]uint64{
		3: unix.LANDLOCK_ACCESS_FS_TRUNCATE, 5: unix.LANDLOCK_ACCESS_FS_IOCTL_DEV, 9: resolveUnix,
	} {
		if version >= since {
			attr.Handled_access_fs |= access
		}
	}
	if version >= 4 && !network {
		attr.Handled_access_net = unix.LANDLOCK_ACCESS_NET_BIND_TCP | unix.LANDLOCK_ACCESS_NET_CONNECT_TCP
	}
	if version >= 6 {
		attr.Scoped = unix.LANDLOCK_SCOPE_SIGNAL | unix.LANDLOCK_SCOPE_ABSTRACT_UNIX_SOCKET
	}
	fd, _, errno := unix.Syscall(unix.SYS_LANDLOCK_CREATE_RULESET, uintptr(unsafe.Pointer(&attr)),
		unsafe.Sizeof(attr), 0)
	if errno != 0 {
		return nil, fmt.Errorf("make rules of Landlock: %w", errno)
	}
	return &Rules{os.NewFile(fd, "landlock"), Access(attr.Handled_access_fs)}, nil
}

// Allow adds an open file or directory.
func (r *Rules) Allow(f *os.File, a Access) error {
	if r == nil {
		return nil
	}
	if info, err := f.Stat(); err != nil {
		return err
	} else if !info.IsDir() {
		a &= ofFiles
	}
	rule := unix.LandlockPathBeneathAttr{Allowed_access: uint64(a & r.handled), Parent_fd: int32(f.Fd())}
	_, _, errno := unix.Syscall6(unix.SYS_LANDLOCK_ADD_RULE, r.set.Fd(), unix.LANDLOCK_RULE_PATH_BENEATH,
		uintptr(unsafe.Pointer(&rule)), 0, 0, 0)
	if errno != 0 {
		return fmt.Errorf("allow %s in Landlock: %w", f.Name(), errno)
	}
	return nil
}

// AllowPaths is Allow for those of the paths that exist.
func (r *Rules) AllowPaths(a Access, paths ...string) error {
	for _, path := range paths {
		f, err := os.OpenFile(path, unix.O_PATH, 0)
		if errors.Is(err, os.ErrNotExist) {
			continue
		} else if err != nil {
			return err
		}
		if err := errors.Join(r.Allow(f, a), f.Close()); err != nil {
			return err
		}
	}
	return nil
}

// AllowProgram allows what a copy of this program needs to start. Go and gVisor read in /proc and /sys, and a build
// with cgo may have shared libraries.
func (r *Rules) AllowProgram(path string) error {
	code := []string{path}
	maps, _ := os.ReadFile("/proc/self/maps")
	for line := range strings.Lines(string(maps)) {
		if i := strings.IndexByte(line, '/'); i >= 0 && strings.Contains(line[i:], ".so") {
			code = append(code, strings.TrimSpace(line[i:]), "/etc/ld.so.cache")
		}
	}
	return errors.Join(r.AllowPaths(Execute, code...), r.AllowPaths(Read, "/proc", "/sys"))
}

// Owners are the capabilities with which root works on the files of all users, as a mask for Start.
const Owners = 1<<unix.CAP_CHOWN | 1<<unix.CAP_DAC_OVERRIDE | 1<<unix.CAP_FOWNER | 1<<unix.CAP_FSETID

// Start starts a command under the rules, which must allow its program, and closes them. The process keeps only those
// of its capabilities that are in the mask keep, and cannot gain others.
//
// A new process confines one of its threads, and executes the command with it. So all threads of the command share one
// domain of Landlock, and no thread of the caller is in it, where it could be traced.
func (r *Rules) Start(cmd *exec.Cmd, keep uint32) error {
	r.Wrap(cmd, keep)
	if r != nil {
		defer r.set.Close()
	}
	return cmd.Start()
}

// Wrap is like Start, for a command that the caller starts. The rules stay open.
func (r *Rules) Wrap(cmd *exec.Cmd, keep uint32) {
	set := -1
	if r != nil {
		set = 3 + len(cmd.ExtraFiles)
		cmd.ExtraFiles = append(cmd.ExtraFiles, r.set)
	}
	cmd.Args = append([]string{name, strconv.Itoa(set), fmt.Sprint(keep), cmd.Path}, cmd.Args...)
	cmd.Path = "/proc/self/exe"
}

// Main executes a command if Start has started this process, and does not return then.
func Main() {
	if len(os.Args) < 5 || os.Args[0] != name {
		return
	}
	runtime.LockOSThread()
	set, _ := strconv.Atoi(os.Args[1])
	keep, _ := strconv.ParseUint(os.Args[2], 10, 32)
	err := restrict(set, uint32(keep))
	if err == nil {
		err = unix.Exec(os.Args[3], os.Args[4:], os.Environ())
	}
	fmt.Fprintf(os.Stderr, "start %s under Landlock: %v\n", os.Args[3], err)
	os.Exit(1)
}

// restrict confines the calling thread. With no_new_privs, root gets no capability back when it executes a program.
func restrict(set int, keep uint32) error {
	header := unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}
	var have [2]unix.CapUserData
	err := errors.Join(unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0), unix.Capget(&header, &have[0]))
	if err != nil {
		return err
	}
	keep &= have[0].Permitted
	have = [2]unix.CapUserData{{Effective: keep, Permitted: keep}}
	if err := unix.Capset(&header, &have[0]); err != nil || set < 0 {
		return err
	}
	if _, _, errno := unix.Syscall(unix.SYS_LANDLOCK_RESTRICT_SELF, uintptr(set), 0, 0); errno != 0 {
		return errno
	}
	return unix.Close(set)
}
