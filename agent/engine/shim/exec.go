package shim

import (
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/opencontainers/runtime-spec/specs-go"
	"golang.org/x/sys/unix"

	"github.com/meshswarm/meshswarm/agent/engine/internal/native"
)

// exec runs another process in the container, and returns its exit code. Its input and output are the descriptors of
// the request.
func (s *shim) exec(c *net.UnixConn, r request, files []*os.File, started func(pid int)) (int, error) {
	select {
	case <-s.started:
	case <-s.ended:
		return 0, errEnded
	}
	dir, err := os.MkdirTemp(s.dir, "exec-")
	if err != nil {
		return 0, err
	}
	defer os.RemoveAll(dir)
	cmd, launch, err := s.execCommand(r, dir)
	if err != nil {
		return 0, err
	}
	if r.Program && s.spec.State != "" {
		defer passProgram(cmd)()
	}
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Setctty: r.TTY}
	r.connect(cmd, files)
	p, err := s.start(cmd, launch)
	if err != nil && s.spec.Launch && !r.Program { // as other runtimes do
		fmt.Fprintln(cmp.Or(cmd.Stderr, io.Discard), err)
		return native.ExitCode(err), nil
	} else if err != nil {
		return 0, err
	}
	started(p.pid)
	inCrunOrRunc := s.spec.Native != nil && !s.spec.Launch
	if s.spec.Build && inCrunOrRunc && !r.Program {
		s.awaitStep(p, dir)
	}
	if r.Attended {
		select {
		case <-p.done:
		case <-hangup(c):
			s.killExec(p, dir)
		}
	}
	<-p.done
	code := native.Code(p.status)
	if _, err := os.Stat(filepath.Join(dir, pidFile)); err != nil && s.spec.State != "" && code == gvisorFailed {
		code = 127 // as in Docker; gVisor has written the reason to the process' standard error
	}
	return code, nil
}

// awaitStep waits for a build step's command, and kills the processes that it has left behind: runc would wait for all
// that have its output open.
func (s *shim) awaitStep(p *process, dir string) {
	for {
		select {
		case <-p.done:
			return
		case <-time.After(50 * time.Millisecond):
		}
		if pid := readPid(dir); pid > 1 && unix.Kill(pid, 0) == unix.ESRCH {
			for _, left := range Processes(s.pid) {
				if left != s.pid {
					_ = unix.Kill(left, unix.SIGKILL)
				}
			}
		}
	}
}

// readPid returns the process ID that a runtime has written into a directory; 0 if it has not.
func readPid(dir string) int {
	data, _ := os.ReadFile(filepath.Join(dir, pidFile))
	pid, _ := strconv.Atoi(strings.TrimSpace(string(data)))
	return pid
}

// execCommand returns what runs the process of a request. A runtime gets its files in dir.
func (s *shim) execCommand(r request, dir string) (*exec.Cmd, *native.Config, error) {
	launch := &native.Config{Process: &specs.Process{}}
	switch err := json.Unmarshal(r.Process, launch.Process); {
	case err != nil:
		return nil, nil, err
	case r.Program && s.spec.Native != nil: // it enters the container itself
		return exec.Command("/proc/self/exe", r.Args...), nil, nil
	case s.spec.Launch:
		return &exec.Cmd{}, launch, nil
	}
	process, pidFlag := filepath.Join(dir, "process.json"), "--pid-file"
	if s.spec.State != "" {
		pidFlag = "--internal-pid-file"
	}
	cmd := exec.Command(s.spec.Runtime[0], slices.Concat(s.spec.Runtime[1:], []string{"exec"}, programFlag(r.Program),
		[]string{pidFlag, filepath.Join(dir, pidFile), "--process", process, s.spec.ID})...)
	return cmd, s.supervised(cmd, launch.Process.User.AdditionalGids), os.WriteFile(process, r.Process, 0o600)
}

// connect gives a command the descriptors that have come with the request.
func (r request) connect(cmd *exec.Cmd, files []*os.File) {
	if r.Stdin && len(files) > 0 {
		cmd.Stdin = files[0]
		if r.TTY {
			cmd.Stdout, cmd.Stderr = files[0], files[0]
			return
		}
		files = files[1:]
	}
	if r.Stdout && len(files) > 0 {
		cmd.Stdout, files = files[0], files[1:]
	}
	if r.Stderr && len(files) > 0 {
		cmd.Stderr = files[0]
	}
}

// killExec kills a process of exec, with those that it has started and that have stayed in its group.
func (s *shim) killExec(p *process, dir string) {
	pid := p.pid
	for !s.spec.Launch { // the runtime writes the process's ID to dir
		pid = readPid(dir)
		if pid > 1 {
			break
		}
		select {
		case <-p.done:
			return
		case <-time.After(10 * startPoll):
		}
	}
	if s.spec.State != "" {
		_, _, _ = s.runtime([]string{"kill", "--pgid", strconv.Itoa(pid)}, []string{"KILL"})
	} else if unix.Kill(-pid, unix.SIGKILL) != nil {
		_ = unix.Kill(pid, unix.SIGKILL)
	}
}
