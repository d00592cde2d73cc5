package shim

import (
	"context"
	"encoding/json"
	"fmt"
	"net"
	"os"
	"slices"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/meshswarm/meshswarm/netstack/sandbox"
)

// heldSandbox is a sandbox's container in the process that serves it: first its own shim, and later the shim of its
// task. The engine notices only that the container's process ID changes. One goroutine answers all its requests, so
// none is half done when the sandbox moves.
type heldSandbox struct {
	dir     string
	lock    *os.File
	ln      *net.UnixListener
	network *sandbox.Server
	// watchers have asked for doWait, and get the exit.
	watchers []*net.UnixConn
}

// runSandbox is the shim of a sandbox. It returns when the sandbox has ended, or has moved to the shim of its task.
func (s *shim) runSandbox(terminated context.Context, lock *os.File, ln *net.UnixListener) (err error) {
	h := &heldSandbox{dir: s.dir, lock: lock, ln: ln}
	if err := s.prepare(); err != nil {
		return h.end(Exit{Code: 126, Error: err.Error()})
	}
	if h.network, err = sandbox.SetUp(s.spec.Sandbox); err != nil {
		s.out.write("stderr", fmt.Appendln(nil, "meshswarm", err))
		return h.end(Exit{Code: 1})
	}
	return h.serve(terminated)
}

// serve runs the sandbox until ctx ends, a signal ends it, or another process has taken it.
func (h *heldSandbox) serve(ctx context.Context) error {
	for {
		serving, pause := context.WithCancel(ctx)
		failed := make(chan error)
		go func() {
			err := h.network.Serve(serving)
			pause()
			failed <- err
		}()
		exit, successor := h.answerAll(serving)
		pause()
		if err := <-failed; err != nil {
			exit = Exit{Code: 1, Error: err.Error()}
		}
		if successor == nil {
			return h.end(exit)
		}
		if h.yield(successor) {
			return nil
		}
	}
}

// answerAll answers the engine until the sandbox has to end, or a successor asks for it.
func (h *heldSandbox) answerAll(ctx context.Context) (_ Exit, successor *net.UnixConn) {
	_ = h.ln.SetDeadline(time.Time{})
	defer context.AfterFunc(ctx, func() { _ = h.ln.SetDeadline(time.Now()) })()
	for {
		c, err := h.ln.AcceptUnix()
		if ctx.Err() != nil {
			return Exit{}, nil
		} else if err != nil {
			return Exit{Code: 1, Error: err.Error()}, nil
		}
		r, err := receiveFrom(ctx, c)
		var answer reply
		switch {
		case err != nil:
		case r.Do == doYield:
			return Exit{}, c
		case r.Do == doWait:
			h.addWatcher(c)
			continue
		case r.Do == doSpawn:
			answer = spawn(r)
		case r.Do != doSignal && r.Do != doAttach: // a sandbox has no output
			answer.Error = fmt.Sprintf("a sandbox does not take the request %q", r.Do)
		}
		_ = json.NewEncoder(c).Encode(answer)
		_ = c.Close()
		if exit, ends := endsSandbox(syscall.Signal(r.Signal)); ends {
			return exit, nil
		}
	}
}

// receiveFrom reads a request, and drops its descriptors. Only ctx limits the wait: the engine may be slow.
func receiveFrom(ctx context.Context, c *net.UnixConn) (request, error) {
	defer context.AfterFunc(ctx, func() { _ = c.SetDeadline(time.Now()) })()
	r, files, err := receive(c)
	closeAll(files)
	return r, err
}

// endsSandbox says whether a signal would end a sandbox that has a process of its own, and how.
func endsSandbox(sig syscall.Signal) (_ Exit, ends bool) {
	switch sig {
	case unix.SIGTERM, unix.SIGINT:
		return Exit{}, true
	case unix.SIGKILL, unix.SIGHUP, unix.SIGQUIT:
		return Exit{Code: 128 + int(sig)}, true
	}
	return Exit{}, false
}

// addWatcher tells a watcher which process has the sandbox, and keeps it for the exit.
func (h *heldSandbox) addWatcher(c *net.UnixConn) {
	_ = json.NewEncoder(c).Encode(reply{Started: os.Getpid()})
	h.watchers = append(slices.DeleteFunc(h.watchers, closeIfGone), c)
}

// closeIfGone closes a connection whose other end is closed, as after a restart of the node, and reports that.
func closeIfGone(c *net.UnixConn) bool {
	event := []unix.PollFd{{Fd: int32(descriptor(c))}}
	if n, _ := unix.Poll(event, 0); n <= 0 || event[0].Revents&unix.POLLHUP == 0 {
		return false
	}
	_ = c.Close()
	return true
}

// descriptor returns the number of an open socket or file. Unlike Fd, it never switches it to blocking mode.
func descriptor(c syscall.Conn) (number int) {
	raw, err := c.SyscallConn()
	if err != nil || raw.Control(func(fd uintptr) { number = int(fd) }) != nil {
		return -1
	}
	return number
}

// end closes the sandbox, and records its exit.
func (h *heldSandbox) end(exit Exit) error {
	if h.network != nil {
		h.network.Close()
	}
	exit.Finished = time.Now().UTC()
	err := writeExit(h.dir, exit)
	for _, c := range h.watchers {
		_ = json.NewEncoder(c).Encode(reply{Exit: &exit})
		_ = c.Close()
	}
	_ = h.ln.Close()
	_ = h.lock.Close()
	return err
}
