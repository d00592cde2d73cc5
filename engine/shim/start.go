package shim

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"runtime/debug"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/meshswarm/meshswarm/engine/apparmor"
	"github.com/meshswarm/meshswarm/engine/native"
	"github.com/meshswarm/meshswarm/engine/userns"
	"github.com/meshswarm/meshswarm/internal/descriptors"
	"github.com/meshswarm/meshswarm/netstack/sandbox"
)

// frugalEnv keeps a shim small. Go's memory grows with each processor, and one huge page would nearly double it.
var frugalEnv = []string{"GOMAXPROCS=1", "GODEBUG=disablethp=1"}

// readOnlyEnv is set for a shim that was executed from a read-only mount, as native.Fork demands.
const readOnlyEnv = "meshswarm_shim_read_only"

// A shim collects garbage when its heap has grown by gcPercent. It returns what its start has used after trimDelay.
const (
	gcPercent = 20
	trimDelay = time.Second
)

// Start starts the shim of a container's directory in new namespaces that belong to a user namespace with the given
// IDs, or in those of this process if ids is nil. With emulated users, it gets a user namespace where the account is
// the owner of the container's files. A Spec with Plain gets no namespace, and no AppArmor profile. It returns the
// shim's process ID.
func Start(dir string, attr *syscall.SysProcAttr, ids *userns.IDs) (pid int, err error) {
	log, err := os.OpenFile(filepath.Join(dir, RuntimeLog), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return 0, err
	}
	defer log.Close()
	// A shim outlives the node, so it must not hold a lock or a pipe that the node has inherited.
	if err := descriptors.CloseOnExec(); err != nil {
		return 0, err
	}
	if attr == nil {
		attr = &syscall.SysProcAttr{}
	}
	attr.Cloneflags |= syscall.CLONE_NEWNS
	attr.Setsid = true
	cmd := exec.Command("/proc/self/exe", Command, dir)
	cmd.Args[0] = "meshswarm"
	cmd.Stdout = log
	cmd.Stderr = log
	cmd.SysProcAttr = attr
	cmd.Dir, cmd.Env = "/", append([]string{"PATH=" + os.Getenv("PATH")}, frugalEnv...)
	start := cmd.Start
	spec, err := ReadSpec(dir)
	if err != nil {
		return 0, err
	}
	if spec.Launch {
		// Without the privileges for this, the shim does it in its own namespaces, and has to start twice.
		if program, err := native.OpenProgram(spec.Runtime[0]); err == nil {
			defer program.Close()
			cmd.Path, cmd.ExtraFiles = "/proc/self/fd/3", []*os.File{program}
			cmd.Env = append(cmd.Env, readOnlyEnv+"=1")
		}
	}
	if r := spec.Range; r != nil && r.Ping != "" && ids == nil {
		if err := setSysctls(map[string]string{PingGroups: r.Ping}); err != nil {
			return 0, err
		}
	}
	if r := spec.Range; r != nil && (r.UID != 0 || r.GID != 0) {
		ids = new(cmp.Or(ids, new(userns.Current())).With(r.UID, r.GID))
	}
	hasOtherOwner := spec.UID != os.Getuid() || spec.GID != os.Getgid()
	switch {
	case spec.Plain != nil:
		attr.Cloneflags = 0
	case spec.Supervisor.Users && (ids != nil || hasOtherOwner):
		userns.As(attr, spec.UID, spec.GID)
	case ids != nil:
		start = func() error { return ids.Start(cmd) }
	}
	if spec.Plain == nil {
		err = apparmor.Start(start)
	} else {
		err = start()
	}
	if err != nil {
		return 0, fmt.Errorf("start the container's shim: %w", err)
	}
	go func() { _ = cmd.Wait() }() // only reaps it
	return cmd.Process.Pid, nil
}

// Alive reports whether the shim of a container's directory runs. If the file system cannot tell, the shim counts as
// running, because callers clean up after one that has ended.
func Alive(dir string) bool {
	f, err := os.OpenFile(filepath.Join(dir, lockFile), os.O_RDWR, 0)
	if err != nil {
		return false
	}
	defer f.Close()
	return unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB) != nil
}

// restartReadOnly executes the shim of a container of the native runtime again, from a read-only mount, unless it was
// started in that way.
func restartReadOnly(spec Spec) error {
	if !spec.Launch || os.Getenv(readOnlyEnv) != "" {
		return nil
	}
	program, err := native.OpenProgram(spec.Runtime[0])
	if err != nil {
		return err
	}
	defer program.Close()
	err = syscall.Exec(fmt.Sprintf("/proc/self/fd/%d", program.Fd()), os.Args, append(os.Environ(), readOnlyEnv+"=1"))
	return fmt.Errorf("execute %s: %w", program.Name(), err)
}

// settleIn prepares the process for a long life: it gets a name, stays small, and passes on nothing of its start.
func settleIn() error {
	_ = os.WriteFile("/proc/self/comm", []byte("meshswarm-shim"), 0) // for ps and top
	for _, setting := range append(frugalEnv, readOnlyEnv) {
		name, _, _ := strings.Cut(setting, "=")
		_ = os.Unsetenv(name)
	}
	time.AfterFunc(trimDelay, func() {
		debug.SetGCPercent(gcPercent)
		sandbox.TrimMemory()
	})
	return descriptors.CloseOnExec()
}

// claim opens the socket of a container's directory. The socket's file stays until Clean, so only one shim can serve
// each start, even if a killed engine has left another on its way.
func claim(dir string) (*net.UnixListener, error) {
	ln, err := net.ListenUnix("unix", &net.UnixAddr{Name: filepath.Join(dir, socketFile), Net: "unix"})
	if err != nil {
		return nil, err
	}
	ln.SetUnlinkOnClose(false)
	return ln, nil
}

// CancelStart reports whether no shim has served the last start of a container. In that case none can until Clean,
// because a plain file takes the socket's place. It may be called again.
func CancelStart(dir string) (cancelled bool) {
	if Alive(dir) { // it is about to serve
		return false
	}
	if err := os.WriteFile(filepath.Join(dir, socketFile), nil, 0o600); err != nil { // a socket cannot be opened
		return false
	}
	_, err := ReadExit(dir) // a shim that fails early has no socket, but records why
	return errors.Is(err, os.ErrNotExist)
}

// Hold keeps the next shim of a directory from doing anything until release is called.
func Hold(dir string) (release func(), err error) {
	lock, err := takeLock(dir, startPatience/2)
	return func() { _ = lock.Close() }, err
}

// takeLock locks a container's directory. It waits for the shim of the last run, which reports the end before it exits,
// and for Alive, which has the lock for a moment.
func takeLock(dir string, patience time.Duration) (*os.File, error) {
	lock, err := os.OpenFile(filepath.Join(dir, lockFile), os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		return nil, err
	}
	for until := time.Now().Add(patience); ; time.Sleep(startPoll) {
		err := unix.Flock(int(lock.Fd()), unix.LOCK_EX|unix.LOCK_NB)
		if err == nil {
			return lock, nil
		}
		if !errors.Is(err, unix.EWOULDBLOCK) {
			_ = lock.Close()
			return nil, fmt.Errorf("lock the container's directory: %w", err)
		}
		if time.Now().After(until) {
			_ = lock.Close()
			return nil, fmt.Errorf("another shim runs here: %w", err)
		}
	}
}
