package shim

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/opencontainers/runtime-spec/specs-go"
	"golang.org/x/sys/unix"

	"github.com/meshswarm/meshswarm/engine/native"
	"github.com/meshswarm/meshswarm/engine/native/supervisor"
)

// process is a child of the shim: a runtime's, or with the native runtime the container's own.
type process struct {
	pid    int
	signal func(os.Signal) error
	// done is closed when it has ended. Then the rest is known.
	done   chan struct{}
	status unix.WaitStatus
	seen   supervisor.Seen
}

// supervised returns the launcher's Config that runs cmd, a command of crun or runc, under the supervisor; nil if there
// is no supervisor. The container's processes inherit the filter, and the runtime's change of the user is emulated like
// any other. The runtime does not set the supplementary groups, because the kernel would refuse them, so groups are
// emulated from the start.
func (s *shim) supervised(cmd *exec.Cmd, groups []uint32) *native.Config {
	if s.supervisor == nil {
		return nil
	}
	return &native.Config{Process: &specs.Process{
		Args: cmd.Args, Env: os.Environ(), User: specs.User{AdditionalGids: groups},
	}}
}

// start starts a command in the container's control group. If launch is not nil, it starts a launcher with that Config
// in place of the command.
func (s *shim) start(cmd *exec.Cmd, launch *native.Config) (*process, error) {
	started, err := hideNull(cmd)
	defer started()
	if err != nil {
		return nil, err
	}

	if s.group != nil {
		cmd.SysProcAttr.UseCgroupFD, cmd.SysProcAttr.CgroupFD = true, int(s.group.Fd())
	}
	create := func() (*os.Process, error) {
		if s.ipc != nil {
			if err := unix.Setns(int(s.ipc.Fd()), unix.CLONE_NEWIPC); err != nil {
				return nil, err
			}
		}
		err := cmd.Start()
		return cmd.Process, err
	}
	if launch == nil {
		return s.startChild(create, nil)
	}
	launcher, err := native.NewLauncher(cmd, s.program)
	if err != nil {
		return nil, err
	}
	defer launcher.Close()
	p, err := s.startChild(create, &launch.Process.User)
	if err != nil {
		return nil, err
	}
	return p.launched(launcher.Launch(s.confined(*launch)))
}

// fork starts another process in a container of the native runtime.
func (s *shim) fork(oci *specs.Process, streams Streams, terminal bool) (*process, error) {
	null, err := os.OpenFile(os.DevNull, os.O_RDWR, 0)
	if err != nil {
		return nil, err
	}
	defer null.Close()
	f := &native.Fork{
		Config: s.confined(native.Config{Process: oci}), First: s.first, Group: s.group, Terminal: terminal,
		Streams: [3]*os.File{cmp.Or(streams.Stdin, null), cmp.Or(streams.Stdout, null), cmp.Or(streams.Stderr, null)},
	}
	defer f.Close()
	p, err := s.startChild(f.Start, &oci.User)
	if err != nil {
		return nil, err
	}
	return p.launched(f.Launch())
}

// confined adds to a Config what all processes of the container get.
func (s *shim) confined(c native.Config) native.Config {
	c.Emulated, c.Filters = s.spec.Supervisor.Users, s.spec.Filters
	if s.spec.Corrections != nil {
		c.Filters = append([][]byte{s.spec.Corrections}, c.Filters...)
	}
	return c
}

// launched returns the process, or ends it if its launch has failed.
func (p *process) launched(failure error) (*process, error) {
	if failure == nil {
		return p, nil
	}
	_ = p.signal(unix.SIGKILL)
	<-p.done
	return nil, failure
}

// startChild creates a process, and waits for it in the background on the same thread: the kernel ties a tracer, the
// signal of a parent's death and the namespaces of children to a thread. If user is not nil, the process runs under
// the supervisor, if there is one.
func (s *shim) startChild(create func() (*os.Process, error), user *specs.User) (*process, error) {
	p, started := &process{done: make(chan struct{})}, make(chan error)
	go func() {
		runtime.LockOSThread() // the thread ends with the goroutine
		child, err := create()
		if err != nil {
			started <- err
			return
		}
		s.spawned.Add(1)
		p.pid, p.signal = child.Pid, child.Signal
		var tracer *supervisor.Tracer
		if user != nil && s.supervisor != nil {
			if tracer, err = s.supervisor.Trace(p.pid, *user); err != nil {
				_ = child.Kill()
			}
		}
		started <- err
		p.await(child, tracer)
	}()
	return p, <-started
}

// await waits until a process has ended. With a tracer, it also waits for the process' descendants.
func (p *process) await(child *os.Process, tracer *supervisor.Tracer) {
	if tracer != nil {
		tracer.Run(func(status unix.WaitStatus, seen supervisor.Seen) {
			p.status, p.seen = status, seen
			close(p.done)
		})
		_, _ = child.Wait() // only closes its pidfd
		return
	}
	if state, err := child.Wait(); err == nil {
		p.status = unix.WaitStatus(state.Sys().(syscall.WaitStatus))
	}
	close(p.done)
}

// reapOrphans waits for the container's processes that crun or runc have left to the shim. Until then, the kernel does
// not let the container end.
func reapOrphans() {
	ended := make(chan os.Signal, 1)
	signal.Notify(ended, unix.SIGCHLD)
	for range ended {
		for _, pid := range children(os.Getpid()) {
			if inContainer(pid) && procValue(pid, "status", "TracerPid:") == "0" { // else its tracer comes first
				_, _ = unix.Wait4(pid, nil, unix.WNOHANG, nil)
			}
		}
	}
}

// endOrphans kills what a runtime has left when it was killed: that would go on starting the container, or running it.
// The shim is the parent of these processes now.
func endOrphans() {
	for left, until := true, time.Now().Add(startPatience); left && time.Now().Before(until); time.Sleep(startPoll) {
		left = false
		for _, pid := range children(os.Getpid()) {
			if state := procValue(pid, "status", "State:"); state != "" && state[0] != 'Z' && shimDir(pid) == "" {
				left = unix.Kill(pid, unix.SIGKILL) == nil || left
			}
		}
	}
}

// children returns the IDs of a process' children.
func children(pid int) (all []int) {
	files, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/children", pid))
	for _, file := range files {
		text, _ := os.ReadFile(file)
		for field := range strings.FieldsSeq(string(text)) {
			if child, err := strconv.Atoi(field); err == nil {
				all = append(all, child)
			}
		}
	}
	return all
}

// procValue returns what follows a key in a file of a process.
func procValue(pid int, file, key string) string {
	data, _ := os.ReadFile(fmt.Sprintf("/proc/%d/%s", pid, file))
	return value(data, key)
}

func value(data []byte, key string) string {
	_, rest, _ := bytes.Cut(data, []byte("\n"+key))
	line, _, _ := bytes.Cut(rest, []byte("\n"))
	return strings.TrimSpace(string(line))
}

// shimDir returns the directory of a process that is a shim, else "".
func shimDir(pid int) string {
	line, _ := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", pid))
	dir, ok := strings.CutPrefix(string(line), "meshswarm\x00"+Command+"\x00")
	if !ok || inContainer(pid) { // there, a process can take any name
		return ""
	}
	return strings.TrimSuffix(dir, "\x00")
}

// inContainer reports whether a process is in a PID namespace below the machine's.
func inContainer(pid int) bool { return strings.Contains(procValue(pid, "status", "NSpid:"), "\t") }

// shimOf returns the shim of a container's first process: its parent, or that of its runtime. 0: it has none.
func shimOf(pid int) int {
	for range 2 {
		pid, _ = strconv.Atoi(procValue(pid, "status", "PPid:"))
		if shimDir(pid) != "" {
			return pid
		}
	}
	return 0
}

// Processes returns the processes of a container in the machine's kernel, given its first one. Those of `docker exec`
// descend from the shim, too. A parent comes before its children.
func Processes(first int) []int {
	all := []int{first}
	if shim := shimOf(first); shim != 0 && inContainer(first) {
		all = nil
		for outside := []int{shim}; len(outside) > 0; outside = outside[1:] {
			for _, pid := range children(outside[0]) {
				if inContainer(pid) {
					all = append(all, pid)
				} else if shimDir(pid) == "" {
					outside = append(outside, pid)
				}
			}
		}
	}
	for i := 0; i < len(all); i++ {
		all = append(all, children(all[i])...)
	}
	return all
}

// SignalNative sends a signal to the first process of a container in the machine's kernel. It needs no shim, and no
// runtime. A container that has ended is no error.
func SignalNative(dir string, sig syscall.Signal) error {
	data, err := os.ReadFile(filepath.Join(dir, pidFile))
	if err != nil {
		return nil
	}
	pid, _ := strconv.Atoi(strings.TrimSpace(string(data))) // a loss of power can leave the file empty
	process, err := unix.PidfdOpen(pid, 0)
	if err != nil {
		return nil
	}
	defer unix.Close(process)
	// Another process may have its number meanwhile: only the container's has its directory mounted.
	mounts, err := os.ReadFile(fmt.Sprintf("/proc/%d/mountinfo", pid))
	if err != nil || !strings.Contains(string(mounts), "/"+filepath.Base(dir)+"/") {
		return nil
	}
	if err := unix.PidfdSendSignal(process, sig, nil, 0); !errors.Is(err, unix.ESRCH) {
		return err
	}
	return nil
}
