package shim

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"github.com/meshswarm/meshswarm/internal/lag"
)

const (
	// startPatience is how long a shim may take to open its socket.
	startPatience = 20 * time.Second
	// startPoll is how often a shim or a container that is starting is looked at.
	startPoll = 2 * time.Millisecond
)

// Client is the engine's side of a shim.
type Client struct{ Dir string }

// ErrGone means that the shim does not run.
var ErrGone = errors.New("the container's shim does not run")

func (c Client) dial(ctx context.Context) (*net.UnixConn, error) {
	conn, err := new(net.Dialer).DialContext(ctx, "unix", filepath.Join(c.Dir, socketFile))
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrGone, err)
	}
	return conn.(*net.UnixConn), nil
}

// call sends a request and returns the first answer.
func (c Client) call(ctx context.Context, r request, files ...*os.File) (a reply, err error) {
	conn, err := c.dial(ctx)
	if err != nil {
		return a, err
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	if err := send(conn, r, files...); err != nil {
		return a, err
	}
	if err := json.NewDecoder(conn).Decode(&a); err != nil {
		if ctx.Err() != nil {
			return a, context.Cause(ctx)
		}
		return a, fmt.Errorf("%w: %w", ErrGone, err)
	}
	if a.Error != "" {
		return a, errors.New(a.Error)
	}
	return a, nil
}

// Follow calls started when the container runs, and returns how it has ended. If the shim has just been started, it
// waits for it.
func (c Client) Follow(ctx context.Context, started func(pid int)) (Exit, error) {
	return c.Watch(ctx, started, func() {}, func(string) {})
}

// Watch is like Follow, and calls oom whenever the container loses a process other than its first to its memory limit.
// It calls unmet for the first program that emulated users cannot satisfy.
func (c Client) Watch(ctx context.Context, started func(pid int), oom func(), unmet func(string)) (Exit, error) {
	conn, err := c.dial(ctx)
	for began := time.Now(); err != nil; conn, err = c.dial(ctx) {
		if e, rerr := ReadExit(c.Dir); rerr == nil {
			return e, nil
		}
		if ctx.Err() != nil {
			return Exit{}, context.Cause(ctx)
		}
		// A shim takes its lock before it makes its socket. So a socket without the lock means that the shim has run
		// and died, for example in a loss of power.
		_, statErr := os.Stat(filepath.Join(c.Dir, socketFile))
		hasRun := statErr == nil && !Alive(c.Dir)
		if hasRun || lag.Process.Left(began, startPatience) <= 0 {
			return c.died()
		}
		time.Sleep(startPoll)
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	if err := send(conn, request{Do: doWait}); err != nil {
		return c.died()
	}
	dec := json.NewDecoder(conn)
	for {
		var a reply
		if err := dec.Decode(&a); err != nil {
			if ctx.Err() != nil {
				return Exit{}, context.Cause(ctx)
			}
			return c.died()
		}
		if a.Started != 0 {
			started(a.Started)
		}
		if a.OOM {
			oom()
		}
		if a.Unmet != "" {
			unmet(a.Unmet)
		}
		if a.Exit != nil {
			return *a.Exit, nil
		}
	}
}

// died returns how a container ended whose shim does not answer any more.
func (c Client) died() (Exit, error) {
	if e, err := ReadExit(c.Dir); err == nil {
		return e, nil
	}
	return Exit{Code: 137, Error: "the process that watched the container was ended", Finished: time.Now().UTC()}, nil
}

// Spawn starts the shim of another container in the namespaces of this one, and returns its process ID.
func (c Client) Spawn(ctx context.Context, dir string) (pid int, err error) {
	a, err := c.call(ctx, request{Do: doSpawn, Dir: dir})
	return a.Started, err
}

// Signal sends a signal to the container's first process.
func (c Client) Signal(ctx context.Context, s syscall.Signal) error {
	_, err := c.call(ctx, request{Do: doSignal, Signal: int(s)})
	return err
}

// EndForMemory kills the container, whose end is then reported as out of memory, for this reason.
func (c Client) EndForMemory(ctx context.Context, reason string) error {
	_, err := c.call(ctx, request{Do: doMemory, Reason: reason})
	return err
}

// Runtime calls the OCI runtime with args, the container's ID and after, and returns its output.
func (c Client) Runtime(ctx context.Context, args []string, after ...string) ([]byte, error) {
	a, err := c.call(ctx, request{Do: doRuntime, Args: args, After: after})
	if err == nil && a.Code != 0 {
		err = errors.New(lastLine(a.Output))
	}
	return a.Output, err
}

// Resize sets the size of the container's terminal.
func (c Client) Resize(ctx context.Context, height, width int) error {
	_, err := c.call(ctx, request{Do: doResize, Height: height, Width: width})
	return err
}

// Streams are the input and output of a process; nil: none. With a terminal, all are Stdin.
type Streams struct{ Stdin, Stdout, Stderr *os.File }

func (s Streams) request(do string) (request, []*os.File) {
	r := request{Do: do, Stdin: s.Stdin != nil, Stdout: s.Stdout != nil, Stderr: s.Stderr != nil}
	var files []*os.File
	for _, f := range []*os.File{s.Stdin, s.Stdout, s.Stderr} {
		if f != nil {
			files = append(files, f)
		}
	}
	return r, files
}

// Attach connects the streams with the container's.
func (c Client) Attach(ctx context.Context, s Streams) error {
	r, files := s.request(doAttach)
	_, err := c.call(ctx, r, files...)
	return err
}

// Exec runs an OCI process in the container, calls started with its process ID, and returns its exit code.
func (c Client) Exec(
	ctx context.Context, process json.RawMessage, tty bool, s Streams, started func(pid int),
) (int, error) {
	return c.exec(ctx, request{Process: process, TTY: tty}, s, started)
}

// Check is Exec without a terminal, for a process that is killed when ctx ends.
func (c Client) Check(ctx context.Context, process json.RawMessage, s Streams, started func(pid int)) (int, error) {
	return c.exec(ctx, request{Process: process, Attended: true}, s, started)
}

// Program runs this binary in the container with args, and returns its exit code. process must have the same arguments.
func (c Client) Program(
	ctx context.Context, process json.RawMessage, args []string, s Streams, started func(pid int),
) (int, error) {
	return c.exec(ctx, request{Process: process, Args: args, Program: true}, s, started)
}

func (c Client) exec(ctx context.Context, what request, s Streams, started func(pid int)) (int, error) {
	conn, err := c.dial(ctx)
	if err != nil {
		return 0, err
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	r, files := s.request(doExec)
	r.Process = what.Process
	r.TTY = what.TTY
	r.Program = what.Program
	r.Args = what.Args
	r.Attended = what.Attended
	if err := send(conn, r, files...); err != nil {
		return 0, err
	}
	dec := json.NewDecoder(conn)
	for {
		var a reply
		if err := dec.Decode(&a); err != nil {
			return 0, fmt.Errorf("%w: %w", ErrGone, err)
		}
		switch {
		case a.Error != "":
			return 0, errors.New(a.Error)
		case a.Exit != nil:
			return a.Exit.Code, nil
		}
		started(a.Started)
	}
}
