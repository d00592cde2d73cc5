package native

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"runtime"
	"slices"
	"strconv"
	"strings"

	"github.com/opencontainers/runtime-spec/specs-go"
	"golang.org/x/sys/unix"

	"github.com/meshswarm/meshswarm/internal/descriptors"
)

// Namespaces are those that a container has for itself, besides what it shares with its shim.
const Namespaces = unix.CLONE_NEWNS | unix.CLONE_NEWPID | unix.CLONE_NEWIPC | unix.CLONE_NEWUTS | unix.CLONE_NEWCGROUP

// launcherName is argv[0] of a launcher. Its socket is descriptor 3, and its program descriptor 4.
const launcherName = "meshswarm-launcher"

// PassedPath is where a command finds the file of Pass. Its descriptor follows those of a launcher.
const PassedPath, passedFD = "/proc/self/fd/5", 5

// Pass gives a file to the command of another OCI runtime that has PassedPath as an argument, also through a launcher.
func Pass(cmd *exec.Cmd, f *os.File) { cmd.ExtraFiles = []*os.File{nil, nil, f} }

// Config is what a launcher does.
type Config struct {
	// Container is set for a container's first process. The path of its root is absolute, and a mount.
	Container *specs.Spec `json:"container,omitempty"`
	// Process is what the launcher becomes. If its Capabilities are nil, it is another OCI runtime, and keeps all of
	// the launcher's.
	Process *specs.Process `json:"process"`
	// Emulated is set if the process keeps the launcher's user, and a supervisor tells it that it has another.
	Emulated bool `json:"pretended,omitempty"`
	// Filters are compiled seccomp filters.
	Filters [][]byte `json:"filters,omitempty"`
}

// Main runs a process of the native runtime if this process was started as one, and does not return then.
func Main() {
	var err error
	switch os.Args[0] {
	case launcherName:
		socket := os.NewFile(3, "shim")
		_, _ = io.WriteString(socket, launch(socket).Error())
		os.Exit(1)
	case InitPath:
		err = runInit(os.Args[1:])
	case checkName:
		err = check(os.Args[len(os.Args)-1])
	default:
		return
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(ExitCode(err))
	}
	os.Exit(0)
}

// launch is the launcher's process: it reads its Config from the shim, and executes the container's program. It returns
// only if it fails.
func launch(socket *os.File) error {
	runtime.LockOSThread() // users, capabilities and filters are those of one thread, and exec ends the others
	var c Config
	if err := json.NewDecoder(socket).Decode(&c); err != nil {
		return fmt.Errorf("read the configuration: %w", err)
	}
	if err := descriptors.CloseOnExec(); err != nil { // the end of the socket then tells the shim of the start
		return err
	}
	_ = unix.Close(4)
	isRuntime := c.Process.Capabilities == nil
	if isRuntime && slices.Contains(c.Process.Args, PassedPath) {
		if _, err := unix.FcntlInt(passedFD, unix.F_SETFD, 0); err != nil {
			return fmt.Errorf("pass on a file: %w", err)
		}
	}
	if err := setOOMScore(unix.AT_FDCWD, "/proc/self", c.Process.OOMScoreAdj); err != nil {
		return err
	}
	// Until exec, the container's processes cannot look into this one.
	if err := unix.Prctl(unix.PR_SET_DUMPABLE, 0, 0, 0, 0); err != nil {
		return err
	}
	if c.Container != nil {
		if err := enter(c.Container); err != nil {
			return err
		}
	}
	return c.become()
}

// setOOMScore sets the score of a process, unless that is nil. process is its directory in /proc, relative to dir.
func setOOMScore(dir int, process string, score *int) error {
	if score == nil {
		return nil
	}
	fd, err := unix.Openat(dir, process+"/oom_score_adj", unix.O_WRONLY|unix.O_CLOEXEC, 0)
	if err == nil {
		defer unix.Close(fd)
		_, err = unix.Write(fd, []byte(strconv.Itoa(*score)))
	}
	if err != nil {
		return fmt.Errorf("set oom_score_adj: %w", err)
	}
	return nil
}

// Launcher is the shim's side of a launcher.
type Launcher struct{ ours, theirs *os.File }

// NewLauncher changes a command into the start of a launcher, which is executed from the open file of this program.
func NewLauncher(cmd *exec.Cmd, program *os.File) (*Launcher, error) {
	fds, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return nil, err
	}
	l := &Launcher{os.NewFile(uintptr(fds[0]), "launcher"), os.NewFile(uintptr(fds[1]), "shim")}
	cmd.Path = "/proc/self/fd/4"
	cmd.Args = []string{launcherName}
	cmd.Env = []string{"GOGC=off"}
	passed := cmd.ExtraFiles[min(2, len(cmd.ExtraFiles)):]
	cmd.ExtraFiles = append([]*os.File{l.theirs, program}, passed...)
	return l, nil
}

// Launch tells a launcher that has been started what to do, and returns when it has become the process.
func (l *Launcher) Launch(c Config) error {
	_ = l.theirs.Close()
	config, err := json.Marshal(c)
	if err != nil {
		return err
	}
	// No newline follows: the launcher might leave it unread, and its exec would then reset the connection.
	_, sent := l.ours.Write(config)
	text, err := io.ReadAll(l.ours)
	if len(text) > 0 {
		return parseFailure(string(text))
	}
	return errors.Join(sent, err)
}

// notFoundError is the failure of a launcher that did not find its program, or another file.
type notFoundError string

func (e notFoundError) Error() string { return string(e) }

// parseFailure turns what a launcher has written to its socket back into an error. Launchers of all versions send only
// the message, so this is the one place that interprets it.
func parseFailure(message string) error {
	if strings.HasSuffix(message, exec.ErrNotFound.Error()) || strings.HasSuffix(message, unix.ENOENT.Error()) {
		return notFoundError(message)
	}
	return errors.New(message)
}

// Close releases the launcher's socket.
func (l *Launcher) Close() { _, _ = l.ours.Close(), l.theirs.Close() }

// OpenProgram opens a file on a mount of its own, through which nobody can change it.
func OpenProgram(path string) (*os.File, error) {
	fd, err := cloneMount(path, 0, unix.MountAttr{Attr_set: unix.MOUNT_ATTR_RDONLY})
	if err != nil {
		return nil, fmt.Errorf("mount %s: %w", path, err)
	}
	return os.NewFile(uintptr(fd), path), nil
}
