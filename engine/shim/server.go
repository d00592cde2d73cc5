package shim

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"sync"
	"syscall"

	"github.com/creack/pty"
	"golang.org/x/sys/unix"

	"github.com/meshswarm/meshswarm/engine/native"
)

func bytesOf(b []byte) io.Reader { return bytes.NewReader(b) }

// serve answers requests until the listener is closed.
func (s *shim) serve(ln *net.UnixListener, running *sync.WaitGroup) {
	for {
		c, err := ln.AcceptUnix()
		if err != nil {
			return
		}
		running.Go(func() {
			defer c.Close()
			s.answer(c)
		})
	}
}

func (s *shim) answer(c *net.UnixConn) {
	r, files, err := receive(c)
	if err != nil {
		return
	}
	defer func() { closeAll(files) }()
	enc := json.NewEncoder(c)
	switch r.Do {
	case doWait:
		s.answerWait(c, enc)
		return
	case doSpawn:
		_ = enc.Encode(spawn(r))
		return
	case doSignal:
		err = s.signal(syscall.Signal(r.Signal))
	case doMemory:
		s.kill(outOfMemory(r.Reason))
	case doTmpfs:
		err = s.lendTmpfs(c, r.Dir)
	case doRuntime:
		out, code, rerr := s.runtime(r.Args, r.After)
		_ = enc.Encode(reply{Output: out, Code: code, Error: text(rerr)})
		return
	case doExec:
		code, err := s.exec(c, r, files, func(pid int) { _ = enc.Encode(reply{Started: pid}) })
		_ = enc.Encode(reply{Exit: &Exit{Code: code}, Error: text(err)})
		return
	case doAttach:
		err = s.attach(r, files)
		if err == nil {
			files = nil // they are the output's now
		}
	case doResize:
		if s.terminal == nil {
			err = errors.New("the container has no terminal")
		} else {
			err = pty.Setsize(s.terminal, &pty.Winsize{Rows: uint16(r.Height), Cols: uint16(r.Width)})
		}
	default:
		err = fmt.Errorf("unknown request %q", r.Do)
	}
	_ = enc.Encode(reply{Error: text(err)})
}

// spawn starts the shim of another container in the namespaces of this process.
func spawn(r request) reply {
	pid, err := Start(r.Dir, nil, nil)
	return reply{Started: pid, Error: text(err)}
}

func text(err error) string {
	if err == nil {
		return ""
	}
	return err.Error()
}

// hangup returns a channel that is closed when the caller disconnects. It discards whatever else the caller sends.
func hangup(c *net.UnixConn) <-chan struct{} {
	gone := make(chan struct{})
	go func() {
		_, _ = io.Copy(io.Discard, c)
		close(gone)
	}()
	return gone
}

// answerWait reports the start and the end of the container, and in between what Client.Watch passes on.
func (s *shim) answerWait(c *net.UnixConn, enc *json.Encoder) {
	gone := hangup(c)
	if s.spec.Build {
		go s.killOn(gone)
	}
	select {
	case <-s.started:
		if enc.Encode(reply{Started: s.pid}) != nil {
			return
		}
	case <-s.ended:
	case <-gone:
		return
	}
	var unmet <-chan struct{}
	if s.container.Load() != nil && s.supervisor != nil {
		_, unmet = s.supervisor.Unmet()
	}
	for {
		select {
		case <-s.ooms:
			_ = enc.Encode(reply{OOM: true})
		case <-unmet:
			program, _ := s.supervisor.Unmet()
			_, unmet = enc.Encode(reply{Unmet: program}), nil
		case <-s.ended:
			_ = enc.Encode(reply{Exit: &s.exit})
			return
		case <-gone:
			return
		}
	}
}

// signal sends a signal to the container's first process.
func (s *shim) signal(sig syscall.Signal) error {
	s.kernelKills.noteSignal(sig)

	select {
	case <-s.ended:
		return nil
	case <-s.started:
	default:
		p := s.container.Load()
		if p == nil {
			return errors.New("the container has not started")
		}
		if !s.spec.Launch {
			return p.signal(syscall.SIGKILL) // it is still starting, so kill its runtime
		}
		<-s.started
	}
	if len(s.spec.Runtime) == 0 {
		return s.container.Load().signal(sig)
	}
	if s.spec.Native != nil {
		if err := unix.PidfdSendSignal(s.first, sig, nil, 0); s.first >= 0 && !errors.Is(err, unix.ESRCH) {
			return err
		}
		return nil
	}
	out, code, err := s.runtime([]string{"kill"}, []string{strconv.Itoa(int(sig))})
	if err == nil && code != 0 {
		err = errors.New(lastLine(out))
	}
	select {
	case <-s.ended: // meanwhile
		return nil
	default:
		return err
	}
}

// runtime calls the OCI runtime for the container, and returns its output and exit code.
func (s *shim) runtime(args, after []string) ([]byte, int, error) {
	if len(s.spec.Runtime) == 0 || s.spec.Launch {
		return nil, 0, errors.New("this is not a container of the runtime")
	}
	cmd := exec.Command(s.spec.Runtime[0], slices.Concat(s.spec.Runtime[1:], args, []string{s.spec.ID}, after)...)
	out, err := cmd.CombinedOutput()
	if exited, ok := errors.AsType[*exec.ExitError](err); ok {
		return out, native.Code(unix.WaitStatus(exited.Sys().(syscall.WaitStatus))), nil
	}
	return out, 0, err
}

// programFlag tells gVisor that the container runs this program, from the descriptor that passProgram gives it.
func programFlag(wanted bool) []string {
	if !wanted {
		return nil
	}
	return []string{"--exec-fd=3"}
}

// passProgram gives a command of runtimeExec this program as an open file.
func passProgram(cmd *exec.Cmd) (done func()) {
	f, err := os.Open("/proc/self/exe")
	if err != nil {
		cmd.Err = err
		return func() {}
	}
	cmd.ExtraFiles[0] = f // descriptor 3
	return func() { _ = f.Close() }
}

func lastLine(out []byte) string {
	lines := bytes.Split(bytes.TrimSpace(out), []byte("\n"))
	return string(lines[len(lines)-1])
}

var errEnded = errors.New("the container has ended")

// attach connects the descriptors of the request with the container.
func (s *shim) attach(r request, files []*os.File) error {
	select {
	case <-s.connected:
	case <-s.ended:
		return errEnded
	}
	c := &client{}
	for _, f := range files {
		switch {
		case r.Stdin:
			r.Stdin = false
			if s.input == nil {
				_ = f.Close()
				break
			}
			go func() {
				defer f.Close()
				_, _ = io.Copy(s.input, f)
				if s.terminal == nil && !s.spec.StdinStays {
					_ = s.input.Close()
				}
			}()
		case r.Stdout:
			r.Stdout, c.stdout = false, f
		case r.Stderr:
			r.Stderr, c.stderr = false, f
		}
	}
	if !s.out.attach(c) {
		return errEnded
	}
	return nil
}
