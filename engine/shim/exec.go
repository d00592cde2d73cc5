package shim

import (
	"encoding/json"
	"fmt"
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

	"github.com/meshswarm/meshswarm/engine/native"
)

// exec runs another process in the container, and returns its exit code. Its input and output are the descriptors of
// the request.
func (s *shim) exec(c *net.UnixConn, r request, files []*os.File, started func(pid int)) (int, error) {
	select {
	case <-s.started:
	case <-s.ended:
		return 0, errEnded
	}
	var oci specs.Process
	if err := json.Unmarshal(r.Process, &oci); err != nil {
		return 0, err
	}
	streams := r.streams(files)
	if !s.spec.Launch || r.Program {
		return s.execCommand(c, r, &oci, streams, started)
	}
	p, err := s.fork(&oci, streams, r.TTY)
	if err != nil { // as other runtimes do
		if streams.Stderr != nil {
			fmt.Fprintln(streams.Stderr, err)
		}
		return native.ExitCode(err), nil
	}
	started(p.pid)
	r.attend(c, p, func() { killGroup(p.pid) })
	return native.Code(p.status), nil
}

// execCommand is exec through another program: a runtime, which gets its files in a directory, or this one.
func (s *shim) execCommand(
	c *net.UnixConn, r request, oci *specs.Process, streams Streams, started func(pid int),
) (int, error) {
	dir, err := os.MkdirTemp(s.dir, "exec-")
	if err != nil {
		return 0, err
	}
	defer os.RemoveAll(dir)
	cmd, launch := exec.Command("/proc/self/exe", r.Args...), (*native.Config)(nil)
	entersItself := r.Program && s.spec.Native != nil
	if !entersItself {
		description, err := inMemory(r.Process)
		if err != nil {
			return 0, fmt.Errorf("describe the process to the runtime: %w", err)
		}
		defer description.Close()
		cmd = s.runtimeExec(r, dir, description)
		launch = s.supervised(cmd, oci.User.AdditionalGids)
		if r.Program && s.spec.State != "" {
			defer passProgram(cmd)()
		}
	}
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Setctty: r.TTY}
	streams.connect(cmd)
	p, err := s.start(cmd, launch)
	if err != nil {
		return 0, err
	}
	started(p.pid)
	if s.spec.Build && s.spec.Native != nil && !r.Program { // crun or runc
		s.awaitStep(p, dir)
	}
	r.attend(c, p, func() { s.killExec(p, dir) })
	code := native.Code(p.status)
	if _, err := os.Stat(filepath.Join(dir, pidFile)); err != nil && s.spec.State != "" && code == gvisorFailed {
		code = 127 // as in Docker; gVisor has written the reason to the process' standard error
	}
	return code, nil
}

// attend waits for the end of a request's process. It calls kill if the request is attended, and its caller has left.
func (r request) attend(c *net.UnixConn, p *process, kill func()) {
	if r.Attended {
		select {
		case <-p.done:
		case <-hangup(c):
			kill()
		}
	}
	<-p.done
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

// runtimeExec returns the runtime's command that runs the process of a request. The runtime reads that process from
// description, and writes its ID into dir.
func (s *shim) runtimeExec(r request, dir string, description *os.File) *exec.Cmd {
	process, pidFlag := native.PassedPath, "--pid-file"
	if s.spec.State != "" {
		pidFlag = "--internal-pid-file"
	}
	cmd := exec.Command(s.spec.Runtime[0], slices.Concat(s.spec.Runtime[1:], []string{"exec"}, programFlag(r.Program),
		[]string{pidFlag, filepath.Join(dir, pidFile), "--process", process, s.spec.ID})...)
	native.Pass(cmd, description)
	return cmd
}

// inMemory returns a file that is never written to disk. A process' variables may contain a proxy's password.
func inMemory(content []byte) (*os.File, error) {
	fd, err := unix.MemfdCreate("process", unix.MFD_CLOEXEC)
	if err != nil {
		return nil, err
	}
	f := os.NewFile(uintptr(fd), "process")
	if _, err := f.Write(content); err != nil {
		_ = f.Close()
		return nil, err
	}
	return f, nil
}

// streams names the descriptors that have come with the request.
func (r request) streams(files []*os.File) (s Streams) {
	if r.Stdin && len(files) > 0 {
		if r.TTY {
			return Streams{Stdin: files[0], Stdout: files[0], Stderr: files[0]}
		}
		s.Stdin, files = files[0], files[1:]
	}
	if r.Stdout && len(files) > 0 {
		s.Stdout, files = files[0], files[1:]
	}
	if r.Stderr && len(files) > 0 {
		s.Stderr = files[0]
	}
	return s
}

// connect gives a command the streams.
func (s Streams) connect(cmd *exec.Cmd) {
	if s.Stdin != nil {
		cmd.Stdin = s.Stdin
	}
	if s.Stdout != nil {
		cmd.Stdout = s.Stdout
	}
	if s.Stderr != nil {
		cmd.Stderr = s.Stderr
	}
}

// killExec kills the process of a runtime's exec, with those that it has started and that have stayed in its group.
func (s *shim) killExec(p *process, dir string) {
	pid := readPid(dir)
	for ; pid <= 1; pid = readPid(dir) {
		select {
		case <-p.done:
			return
		case <-time.After(10 * startPoll):
		}
	}
	if s.spec.State != "" {
		_, _, _ = s.runtime([]string{"kill", "--pgid", strconv.Itoa(pid)}, []string{"KILL"})
		return
	}
	killGroup(pid)
}

// killGroup kills a process, and its group if it leads one.
func killGroup(pid int) {
	if unix.Kill(-pid, unix.SIGKILL) != nil {
		_ = unix.Kill(pid, unix.SIGKILL)
	}
}
