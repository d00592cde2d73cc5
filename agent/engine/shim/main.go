package shim

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// Command is the argument by which this program becomes a shim.
const Command = "shim"

// Main runs a shim if this process was started as one, and does not return then.
func Main() {
	if len(os.Args) != 3 || os.Args[1] != Command {
		return
	}
	s := &shim{
		dir: os.Args[2], connected: make(chan struct{}), started: make(chan struct{}), ended: make(chan struct{}),
	}
	if err := s.run(); err != nil {
		fmt.Fprintln(os.Stderr, "meshswarm shim:", err)
		os.Exit(1)
	}
	os.Exit(0)
}

// shim is the process of one container.
type shim struct {
	dir  string
	spec Spec
	out  *output

	// container is the process that the shim has started: the runtime's, or the program itself.
	container *exec.Cmd
	terminal  *os.File // of a container with a TTY
	input     io.WriteCloser
	connected chan struct{} // closed when terminal and input are there

	startOnce sync.Once
	started   chan struct{} // closed when the container runs
	pid       int
	group     string // the folder of the container's control group; empty: none
	// killed is how the container has ended, if the shim has killed it because of a limit.
	killed atomic.Pointer[Exit]
	ended  chan struct{} // closed when it has ended
	exit   Exit
}

// run runs the container to its end. The error is for a folder that cannot be used; whatever happens to the container
// is in its exit file.
func (s *shim) run() (err error) {
	lock, err := takeLock(s.dir, startPatience/2)
	if err != nil {
		return err
	}
	defer lock.Close() // or the garbage collector would release it
	if s.spec, err = ReadSpec(s.dir); err != nil {
		return err
	}
	path := filepath.Join(s.dir, socketFile)
	_ = os.Remove(path)
	ln, err := net.ListenUnix("unix", &net.UnixAddr{Name: path, Net: "unix"})
	if err != nil {
		return err
	}
	if s.out, err = openOutput(filepath.Join(s.dir, LogFile), s.spec); err != nil {
		return err
	}
	// Processes whose parent has ended belong to the shim, which reaps them.
	_ = unix.Prctl(unix.PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0)
	signal.Ignore(unix.SIGHUP, unix.SIGINT, unix.SIGPIPE)
	var serving sync.WaitGroup
	serving.Go(func() { s.serve(ln, &serving) })
	s.exit = s.runContainer()
	s.exit.Finished = time.Now().UTC()
	s.out.close()
	err = writeExit(s.dir, s.exit)
	close(s.ended)
	_ = ln.Close()
	wait(&serving, 2*time.Second) // the answers to those that wait for the end
	return err
}

// takeLock locks a container's folder. It waits for the shim of the last run, which reports the end before it exits,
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
		if !errors.Is(err, unix.EWOULDBLOCK) || time.Now().After(until) {
			_ = lock.Close()
			return nil, fmt.Errorf("another shim runs here: %w", err)
		}
	}
}

// runContainer returns when the container has ended.
func (s *shim) runContainer() Exit {
	for k, v := range s.spec.Sysctls {
		path := "/proc/sys/" + strings.ReplaceAll(k, ".", "/")
		if err := os.WriteFile(path, []byte(v), 0); err != nil && !errors.Is(err, os.ErrNotExist) {
			return Exit{Code: 126, Error: fmt.Sprintf("set the sysctl %s: %v", k, err)}
		}
	}
	if s.spec.Native != nil {
		if err := s.spec.Native.prepare(s.dir); err != nil {
			return Exit{Code: 126, Error: err.Error()}
		}
	}
	cmd := s.command()
	if s.spec.Program {
		defer passProgram(cmd)()
	}
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	if s.spec.UID != 0 {
		runAs(cmd.SysProcAttr, s.spec.UID, s.spec.GID)
	}
	var err error
	if s.spec.Unit != "" {
		if s.group, err = makeGroup(s.spec.Unit, s.spec.GroupLimits); err != nil {
			return Exit{Code: 126, Error: fmt.Sprintf("limit the container: %v", err)}
		}
	}
	leave, err := s.enter(cmd.SysProcAttr)
	if err != nil {
		return Exit{Code: 126, Error: err.Error()}
	}
	defer leave()
	finish, err := s.connect(cmd)
	if err != nil {
		return Exit{Code: 126, Error: err.Error()}
	}
	s.out.awaitClients()
	s.container = cmd
	err = cmd.Start()
	finish.started()
	if err != nil {
		return Exit{Code: 127, Error: err.Error()}
	}
	done := make(chan struct{})
	go s.awaitStart(cmd.Process.Pid, done)
	if s.spec.MemoryLimit > 0 {
		go s.guardMemory(done)
	}
	if s.spec.PidsLimit > 0 {
		go s.limitPids(done)
	}
	err = cmd.Wait()
	close(done)
	finish.ended()
	e := Exit{Code: exitCode(cmd.ProcessState)}
	if killed := s.killed.Load(); killed != nil {
		return *killed
	}
	if ranOutOfMemory(s.group) {
		return outOfMemory("")
	}
	if s.failedToStart(e.Code) {
		e.Code = 127 // as in Docker
	} else {
		s.noteStart(0) // one that ended at once has left its process ID, too
	}
	select {
	case <-s.started:
	default:
		e.Error = s.runtimeError(err)
	}
	if e.Code != 0 {
		e.Error = cmp.Or(s.sentryFailure(), e.Error)
	}
	return e
}

// command returns the process that runs the container.
func (s *shim) command() *exec.Cmd {
	name, args := "/proc/self/exe", s.spec.Args
	if len(s.spec.Runtime) > 0 {
		name = s.spec.Runtime[0]
		args = slices.Clone(s.spec.Runtime[1:])
		if s.spec.State != "" {
			args = append(args, "--panic-log", filepath.Join(s.dir, panicFile))
		}
		args = slices.Concat(args, []string{"run"}, programFlag(s.spec.Program))
		args = append(args, "--bundle", filepath.Join(s.dir, BundleDir), "--pid-file", filepath.Join(s.dir, pidFile),
			s.spec.ID)
	}
	cmd := exec.Command(name, args...)
	if s.spec.State != "" {
		cmd.Env = append(os.Environ(), "GOGC=off") // gVisor's processes turn it on when they have started
	}
	return cmd
}

// runAs starts a process in a user namespace where the account is this user instead of root. It keeps all capabilities:
// gVisor makes its own namespaces from there.
func runAs(attr *syscall.SysProcAttr, uid, gid int) {
	attr.Cloneflags |= syscall.CLONE_NEWUSER
	attr.UidMappings = []syscall.SysProcIDMap{{ContainerID: uid, HostID: os.Getuid(), Size: 1}}
	attr.GidMappings = []syscall.SysProcIDMap{{ContainerID: gid, HostID: os.Getgid(), Size: 1}}
	attr.Credential = &syscall.Credential{Uid: uint32(uid), Gid: uint32(gid), NoSetGroups: true}
	for c := range uintptr(unix.CAP_LAST_CAP + 1) {
		attr.AmbientCaps = append(attr.AmbientCaps, c)
	}
}

// gVisor's exit code for errors of its own, and how its message begins if it is about a start.
const (
	gvisorFailed = 128
	notStarted   = "running container: "
)

// failedToStart reports whether gVisor has ended with this code because the container's program could not be started.
func (s *shim) failedToStart(code int) bool {
	return s.spec.State != "" && code == gvisorFailed && strings.HasPrefix(s.out.lastErrors(), notStarted)
}

// awaitStart notices that the container runs. An OCI runtime writes the ID of its first process then; gVisor writes it
// before, and tells more in a file of its own.
func (s *shim) awaitStart(pid int, done <-chan struct{}) {
	if len(s.spec.Runtime) == 0 {
		s.noteStart(pid)
		return
	}
	for !s.runsNow() || !s.noteStart(0) {
		select {
		case <-done:
			return
		case <-time.After(startPoll):
		}
	}
}

// runsNow reports whether gVisor has started the container's program.
func (s *shim) runsNow() bool {
	if s.spec.State == "" {
		return true
	}
	data, err := os.ReadFile(s.spec.State)
	return err == nil && bytes.Contains(data, []byte(`"status":"running"`))
}

// noteStart records that the container runs, or has run. Without a process ID it looks for the runtime's.
func (s *shim) noteStart(pid int) bool {
	if pid == 0 {
		data, err := os.ReadFile(filepath.Join(s.dir, pidFile))
		if err != nil {
			return false
		}
		if pid, err = strconv.Atoi(strings.TrimSpace(string(data))); err != nil {
			return false
		}
	}
	s.startOnce.Do(func() {
		s.pid = pid
		close(s.started)
	})
	return true
}

// runtimeError returns why the container did not start: the last line that the runtime has written.
func (s *shim) runtimeError(err error) string {
	if text := s.out.lastErrors(); text != "" {
		if _, reason, found := strings.Cut(text, "starting sandbox: "); found { // gVisor's steps until then say nothing
			return reason
		}
		return text
	}
	if err == nil {
		return "" // a container that ended at once
	}
	return err.Error()
}

func exitCode(p *os.ProcessState) int {
	if ws, ok := p.Sys().(syscall.WaitStatus); ok && ws.Signaled() {
		return 128 + int(ws.Signal())
	}
	return p.ExitCode()
}

// writeExit writes the exit file, whole.
func writeExit(dir string, e Exit) error {
	data, err := json.Marshal(e)
	if err != nil {
		return err
	}
	tmp := filepath.Join(dir, exitFile+".tmp")
	if err := os.WriteFile(tmp, data, 0o600); err != nil {
		return err
	}
	return os.Rename(tmp, filepath.Join(dir, exitFile))
}

// wait waits for a group, but not for ever.
func wait(g *sync.WaitGroup, d time.Duration) {
	done := make(chan struct{})
	go func() {
		g.Wait()
		close(done)
	}()
	select {
	case <-done:
	case <-time.After(d):
	}
}
