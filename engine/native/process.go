package native

import (
	"cmp"
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"github.com/opencontainers/runtime-spec/specs-go"
	"golang.org/x/sys/unix"
)

// Resource returns the number of a resource limit such as RLIMIT_CORE, or -1.
func Resource(name string) int {
	const all = "CPU FSIZE DATA STACK CORE RSS NPROC NOFILE MEMLOCK AS LOCKS SIGPENDING MSGQUEUE NICE RTPRIO RTTIME"
	return slices.Index(strings.Fields(all), strings.TrimPrefix(name, "RLIMIT_"))
}

// become replaces this program with the process, and returns only if it fails.
func (c Config) become() error {
	p := c.Process
	if err := runAll(c.secureBits()); err != nil {
		return err
	}
	if p.Capabilities == nil {
		if err := runAll(installFilters(c.Filters)); err != nil {
			return err
		}
		return execute(p)
	}
	if err := c.prepare(); err != nil {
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

// prepare gives this process the working directory, the streams and the limits of the one that it becomes.
func (c Config) prepare() error {
	if err := changeDirectory(c.Process.Cwd); err != nil {
		return err
	}
	for fd := range 3 {
		own, err := c.ownStream(fd)
		if err == nil {
			err = errors.Join(unix.Dup3(own, fd, 0), unix.Close(own))
		}
		if err != nil {
			return fmt.Errorf("prepare descriptor %d: %w", fd, err)
		}
	}
	for _, l := range c.Process.Rlimits { // not as steps: unless Go knows of it, its exec resets the limit of files
		if err := unix.Setrlimit(Resource(l.Type), &unix.Rlimit{Cur: l.Soft, Max: l.Hard}); err != nil {
			return fmt.Errorf("set the limit %s: %w", l.Type, err)
		}
	}
	return nil
}

// changeDirectory sets the working directory and the umask.
func changeDirectory(path string) error {
	unix.Umask(0o022)
	cwd, err := unix.Openat2(unix.AT_FDCWD, path,
		&unix.OpenHow{Flags: unix.O_PATH | unix.O_CLOEXEC, Resolve: unix.RESOLVE_NO_MAGICLINKS})
	if err == nil {
		err = errors.Join(unix.Fchdir(cwd), unix.Close(cwd))
	}
	if err != nil {
		return fmt.Errorf("change to the working directory %s: %w", path, err)
	}
	return nil
}

// ownStream returns a new descriptor that the process gets in place of fd, as a standard stream. It reopens a device by
// its path in the container, so that it has a name there and the protection of the container's mount. It chowns pipes
// and terminals to the user, who can then open /dev/stdout.
func (c Config) ownStream(fd int) (own int, err error) {
	var st unix.Stat_t
	if err := unix.Fstat(fd, &st); err != nil {
		return -1, err
	}
	null := st.Rdev == unix.Mkdev(1, 3)
	switch {
	case st.Mode&unix.S_IFMT != unix.S_IFCHR:
		own, err = unix.FcntlInt(uintptr(fd), unix.F_DUPFD_CLOEXEC, 0)
	case null:
		own, err = openDevice("/dev/null", st.Rdev)
	default:
		own, err = openDevice(fmt.Sprintf("/dev/pts/%d", unix.Minor(st.Rdev)), st.Rdev)
	}
	if err != nil || null || c.Emulated {
		return own, err
	}
	err = unix.Fchown(own, int(c.Process.User.UID), -1)
	if err != nil && !errors.Is(err, unix.EINVAL) { // becomeUser explains EINVAL
		return -1, errors.Join(err, unix.Close(own))
	}
	return own, nil
}

// openDevice opens a path that has to be the device with this number.
func openDevice(path string, number uint64) (int, error) {
	fd, err := unix.Open(path, unix.O_RDWR|unix.O_NOCTTY|unix.O_CLOEXEC, 0)
	if err != nil {
		return -1, err
	}
	if found := (unix.Stat_t{}); unix.Fstat(fd, &found) != nil || found.Rdev != number {
		return -1, errors.Join(fmt.Errorf("%s is not that device", path), unix.Close(fd))
	}
	return fd, nil
}

// dropPrivileges gives this thread the process' user, capabilities and filters.
func (c Config) dropPrivileges() error {
	steps, err := c.confinement()
	if err != nil {
		return err
	}
	return runAll(steps)
}

// execute starts the process' program in place of this one.
func execute(p *specs.Process) error {
	paths, err := findProgram(p)
	if err != nil {
		return err
	}
	return fmt.Errorf("exec %s: %w", paths[0], unix.Exec(paths[0], p.Args, p.Env))
}

// findProgram returns the files that the process' command may mean, and that the calling thread may execute, in the
// order of its PATH. Its errors are runc's: the docker command knows them.
func findProgram(p *specs.Process) (paths []string, err error) {
	name := p.Args[0]
	if strings.Contains(name, "/") {
		_, err := exec.LookPath(name)
		return []string{name}, err
	}
	var dirs []string
	for _, v := range p.Env {
		if list, ok := strings.CutPrefix(v, "PATH="); ok {
			dirs = filepath.SplitList(list)
		}
	}
	for _, dir := range dirs {
		if path, err := exec.LookPath(strings.TrimSuffix(cmp.Or(dir, "."), "/") + "/" + name); err == nil {
			paths = append(paths, path)
		}
	}
	if len(paths) == 0 {
		return nil, &exec.Error{Name: name, Err: exec.ErrNotFound}
	}
	return paths, nil
}

// ExitCode returns Docker's exit code for a program that could not be started.
func ExitCode(err error) int {
	_, launcherMissedFile := errors.AsType[notFoundError](err)
	if launcherMissedFile || errors.Is(err, exec.ErrNotFound) || errors.Is(err, unix.ENOENT) {
		return 127
	}
	return 126
}
