package shim

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/opencontainers/runtime-spec/specs-go"
	"golang.org/x/sys/unix"

	"github.com/meshswarm/meshswarm/engine/landlock"
	"github.com/meshswarm/meshswarm/engine/native"
	"github.com/meshswarm/meshswarm/engine/native/supervisor"
	"github.com/meshswarm/meshswarm/internal/jsonfile"
)

// Command is the argument by which this program becomes a shim.
const Command = "shim"

// Main runs a shim, or a process of the native runtime, if this process was started as one,
// and does not return then.
func Main() {
	landlock.Main()
	native.Main()
	if len(os.Args) != 3 || os.Args[1] != Command {
		return
	}
	runtime.LockOSThread() // or a goroutine could take this thread, and /proc/self with it, into the container
	if err := run(os.Args[2]); err != nil {
		fmt.Fprintln(os.Stderr, "meshswarm shim:", err)
		os.Exit(1)
	}
	os.Exit(0)
}

// run runs the container of a directory to its end, and then the sandbox that it has taken over. The error is for a
// directory that cannot be used; whatever happens to the container is in its exit file.
func run(dir string) error {
	spec, err := ReadSpec(dir)
	if err != nil {
		return err
	}
	if err := restartReadOnly(spec); err != nil {
		return errors.Join(err, writeExit(dir, Exit{Code: 126, Error: err.Error(), Finished: time.Now().UTC()}))
	}
	if err := settleIn(); err != nil {
		return err
	}
	lock, err := takeLock(dir, startPatience/2)
	if err != nil {
		return err
	}
	defer lock.Close() // or the garbage collector would release it
	ln, err := claim(dir)
	if err != nil {
		return err
	}
	s := &shim{
		dir: dir, spec: spec, connected: make(chan struct{}), started: make(chan struct{}), ended: make(chan struct{}),
		ooms: make(chan struct{}, 16),
	}
	if s.out, err = openOutput(filepath.Join(dir, LogFile), spec); err != nil {
		return err
	}
	// Caught, not ignored: the container would inherit that.
	signal.Notify(make(chan os.Signal, 1), unix.SIGHUP, unix.SIGINT, unix.SIGPIPE, unix.SIGTSTP, unix.SIGTTIN,
		unix.SIGTTOU)
	terminated, stop := signal.NotifyContext(context.Background(), unix.SIGTERM)
	defer stop()
	if spec.Sandbox != "" {
		return s.runSandbox(terminated, lock, ln)
	}
	return s.runWithSandbox(terminated, lock, ln)
}

// shim is the process of one container.
type shim struct {
	dir  string
	spec Spec
	out  *output

	// container is the process that the shim has started: the runtime's, or the program itself.
	container atomic.Pointer[process]
	// program is this program's file, for launchers. supervisor is nil if the container needs none.
	program    *os.File
	supervisor *supervisor.Supervisor
	ipc        *os.File // the IPC namespace, if the shim has made it
	mounts     []string // what the shim has mounted for the container, in that order
	shared     sync.Map // has the Dir of each SharedTmpfs once it is mounted

	terminal  *os.File // of a container with a TTY
	input     io.WriteCloser
	connected chan struct{} // closed when terminal and input are there

	startOnce sync.Once
	started   chan struct{} // closed when the container runs
	pid       int
	first     int          // a pidfd of the container's first process, if that is the machine's
	used      atomic.Int64 // bytes of memory, as guardMemory has last read them
	spawned   atomic.Int64 // how many processes the shim has started; each wakes guardMemory
	group     *os.File     // the directory of the container's control group; nil: none
	// ranOut is set when guardMemory has killed a process. ooms holds a value for each such kill that has not been
	// reported to the engine yet.
	ranOut atomic.Bool
	ooms   chan struct{}
	// kernelKills explains a SIGKILL that nobody has asked for.
	kernelKills kernelKills
	// killed is how the container has ended, if the shim has killed it because of a limit.
	killed atomic.Pointer[Exit]
	ended  chan struct{} // closed when it has ended
	exit   Exit
}

// supervise runs the container, answers requests until it has ended, and records how.
func (s *shim) supervise(terminated context.Context, ln *net.UnixListener) error {
	// Processes whose parent has ended belong to the shim, which reaps them.
	_ = unix.Prctl(unix.PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0)
	defer context.AfterFunc(terminated, s.stop)()
	var serving sync.WaitGroup
	serving.Go(func() { s.serve(ln, &serving) })
	s.exit = s.runContainer()
	s.exit.Finished = time.Now().UTC()
	s.out.close()
	err := writeExit(s.dir, s.exit)
	close(s.ended)
	_ = ln.Close()
	wait(&serving, 2*time.Second) // the answers to those that wait for the end
	return err
}

// stop stops the container as `docker stop` does, when the machine shuts down or the account's session ends.
func (s *shim) stop() {
	<-s.started
	_ = s.signal(cmp.Or(syscall.Signal(s.spec.StopSignal), unix.SIGTERM))
	if s.spec.StopTime >= 0 {
		time.AfterFunc(s.spec.StopTime, func() { _ = s.signal(unix.SIGKILL) })
	}
}

// runContainer returns when the container has ended.
func (s *shim) runContainer() Exit {
	if err := s.prepare(); err != nil {
		return Exit{Code: 126, Error: err.Error()}
	}
	cmd, launch, err := s.command()
	if err != nil {
		return Exit{Code: 126, Error: err.Error()}
	}
	finish, err := s.connect(cmd)
	if err != nil {
		return Exit{Code: 126, Error: err.Error()}
	}
	s.out.awaitClients()
	s.kernelKills.begin(os.DirFS("/"))
	p, err := s.start(cmd, launch)
	finish.started()
	if err != nil {
		return Exit{Code: 127, Error: err.Error()}
	}
	s.container.Store(p)
	go s.awaitStart(p)
	if s.spec.MemoryLimit > 0 {
		go s.guardMemory(p.done)
	}
	if s.spec.Build && len(s.spec.Runtime) > 0 {
		go lowerSessions(p.done)
	}
	if s.spec.PidsLimit > 0 {
		go s.limitPids(p.done)
	}
	<-p.done
	if p.status.Signaled() {
		endOrphans()
	}
	finish.ended()
	return s.outcome(p)
}

// outcome returns how the container has ended.
func (s *shim) outcome(p *process) Exit {
	if killed := s.killed.Load(); killed != nil {
		return *killed
	}
	oom := s.ranOut.Load() || ranOutOfMemory(s.group)
	if oom && s.spec.Native == nil { // gVisor does not survive that
		return outOfMemory("")
	}
	e := Exit{Code: native.Code(p.status), UID: p.seen.UID, GID: p.seen.GID, Setuid: p.seen.Setuid}
	if s.supervisor != nil {
		e.Unmet, _ = s.supervisor.Unmet()
	}
	e.OOM = oom
	if p.seen.Crash != 0 {
		e.Code = 128 + int(p.seen.Crash)
	}
	if !s.failedToStart(e.Code) {
		s.noteStart(p) // one that ended at once has left its process ID, too
	}
	select {
	case <-s.started:
	default:
		e.Error = s.runtimeError(e.Code)
		if e.Error != "" && !p.status.Signaled() {
			e.Code = 127 // as in Docker
		}
	}
	if e.Code != 0 {
		e.Error = cmp.Or(s.sentryFailure(), e.Error)
	}
	if !e.OOM && e.Error == "" {
		e.Error = s.kernelKills.explain(os.DirFS("/"), e.Code)
	}
	return e
}

// command returns the process that runs the container, and what a launcher does for it, if it needs one.
func (s *shim) command() (*exec.Cmd, *native.Config, error) {
	cmd := exec.Command("/proc/self/exe", s.spec.Args...)
	if len(s.spec.Runtime) > 0 {
		args := slices.Clone(s.spec.Runtime[1:])
		if s.spec.State != "" {
			args = append(args, "--panic-log", filepath.Join(s.dir, panicFile))
		}
		cmd = exec.Command(s.spec.Runtime[0], slices.Concat(args, []string{
			"run", "--bundle", filepath.Join(s.dir, BundleDir), "--pid-file", filepath.Join(s.dir, pidFile), s.spec.ID,
		})...)
	}
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Pdeathsig: unix.SIGKILL}
	if s.spec.State != "" {
		cmd.Env = append(os.Environ(), "GOGC=off") // gVisor's processes turn it on when they have started
	}
	if s.spec.Plain != nil && len(s.spec.Runtime) == 0 {
		return cmd, nil, s.spec.Plain.confine(cmd)
	} else if s.spec.Native == nil {
		return cmd, nil, nil
	}
	bundle, err := ReadBundle(s.dir)
	if err != nil {
		return nil, nil, err
	}
	if !s.spec.Launch {
		return cmd, s.supervised(cmd, bundle.Process.User.AdditionalGids), nil
	}
	bundle.Root.Path = filepath.Join(s.dir, BundleDir, bundle.Root.Path)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Cloneflags: native.Namespaces}
	if s.ipc != nil {
		cmd.SysProcAttr.Cloneflags &^= unix.CLONE_NEWIPC
	}
	return cmd, &native.Config{Container: bundle, Process: bundle.Process}, nil
}

// ReadBundle reads the OCI configuration of a container's last start.
func ReadBundle(dir string) (s *specs.Spec, err error) {
	err = jsonfile.Read(filepath.Join(dir, BundleConfig), &s)
	return s, err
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

// awaitStart polls until the container runs, and records that. An OCI runtime shows it by writing the ID of the first
// process. gVisor writes that ID earlier, so its state file is checked, too.
func (s *shim) awaitStart(p *process) {
	for !s.runsNow() || !s.noteStart(p) {
		select {
		case <-p.done:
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

// noteStart records the container's first process, and closes s.started. It returns false if the runtime has not
// written the process ID yet.
func (s *shim) noteStart(p *process) bool {
	pid, path := p.pid, filepath.Join(s.dir, pidFile)
	if len(s.spec.Runtime) > 0 && !s.spec.Launch {
		data, _ := os.ReadFile(path)
		pid, _ = strconv.Atoi(strings.TrimSpace(string(data)))
		if pid == 0 {
			return false
		}
	}
	s.startOnce.Do(func() {
		s.pid = pid
		if s.spec.Launch {
			_ = os.WriteFile(path, []byte(strconv.Itoa(pid)), 0o600)
		}
		if s.spec.Native != nil {
			s.first, _ = unix.PidfdOpen(pid, 0) // -1 if it has ended
		}
		close(s.started)
	})
	return true
}

// runtimeError returns why the container did not start: the last line that the runtime has written.
func (s *shim) runtimeError(code int) string {
	if text := s.out.lastErrors(); text != "" {
		if _, reason, found := strings.Cut(text, "starting sandbox: "); found { // earlier text is only context
			return reason
		}
		return strings.Replace(text, "No such file", "no such file", 1) // crun's, as the docker command knows it
	}
	if code == 0 {
		return "" // a container that ended at once
	}
	return fmt.Sprintf("the runtime has ended with code %d", code)
}

// writeExit writes the exit file, whole.
func writeExit(dir string, e Exit) error { return jsonfile.Write(filepath.Join(dir, exitFile), e) }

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
