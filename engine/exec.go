package engine

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"sync"
	"time"

	"github.com/creack/pty"
	"github.com/docker/docker/api/types/backend"
	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/errdefs"

	"github.com/meshswarm/meshswarm/engine/shim"
)

// keptExecs is how long the result of `docker exec` is known.
const keptExecs = 5 * time.Minute

// execs runs more processes in containers, and remembers their results for a while.
type execs struct {
	table    *containerTable
	launcher *launcher

	mu  sync.Mutex
	all map[string]*execution
}

// execution is a process of `docker exec`. execs.mu guards it.
type execution struct {
	id      string
	c       *ctr
	options container.ExecOptions
	// checkRuns is set for a health check, which is killed when nobody waits for it any more. It is called when the
	// process has started.
	checkRuns func()
	started   bool
	running   bool
	pid       int
	code      *int
	terminal  *os.File
}

// ContainerExecCreate implements Docker's container backend.
func (e *execs) ContainerExecCreate(name string, o *container.ExecOptions) (string, error) {
	return e.create(name, o, nil)
}

func (e *execs) create(name string, o *container.ExecOptions, checkRuns func()) (string, error) {
	c, err := e.table.find(name)
	if err != nil {
		return "", err
	}
	switch now := e.table.current(c); {
	case !now.Running:
		return "", errdefs.Conflict(fmt.Errorf("container %s is not running", c.ID))
	case now.Paused:
		return "", errdefs.Conflict(fmt.Errorf("container %s is paused, unpause the container before exec", c.ID))
	case c.Direct:
		return "", errdefs.Conflict(errors.New("nothing else runs in the sandbox of a task"))
	case len(o.Cmd) == 0:
		return "", errdefs.InvalidParameter(errors.New("no exec command specified"))
	}
	x := &execution{id: newID(), c: c, options: *o, checkRuns: checkRuns}
	x.options.User = cmp.Or(x.options.User, c.Config.User)
	x.options.WorkingDir = cmp.Or(x.options.WorkingDir, c.Config.WorkingDir)
	e.mu.Lock()
	defer e.mu.Unlock()
	e.all[x.id] = x
	return x.id, nil
}

func (e *execs) execution(id string) (*execution, error) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if x := e.all[id]; x != nil {
		return x, nil
	}
	//lint:ignore ST1005 Docker's text
	return nil, errdefs.NotFound(fmt.Errorf("No such exec instance: %s", id))
}

// ExecExists implements Docker's container backend.
func (e *execs) ExecExists(id string) (bool, error) {
	_, err := e.execution(id)
	return err == nil, err
}

// ContainerExecInspect implements Docker's container backend.
func (e *execs) ContainerExecInspect(id string) (*backend.ExecInspect, error) {
	x, err := e.execution(id)
	if err != nil {
		return nil, err
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	return &backend.ExecInspect{
		ID: id, Running: x.running, ExitCode: x.code, ContainerID: x.c.ID, Pid: x.pid, CanRemove: !x.running,
		OpenStdin: x.options.AttachStdin, OpenStdout: x.options.AttachStdout, OpenStderr: x.options.AttachStderr,
		ProcessConfig: &backend.ExecProcessConfig{
			Tty: x.options.Tty, Entrypoint: x.options.Cmd[0], Arguments: x.options.Cmd[1:], User: x.options.User,
			Privileged: &x.options.Privileged,
		},
	}, nil
}

// ContainerExecStart implements Docker's container backend. It returns when the process has ended, or for a detached
// exec as soon as the process runs.
func (e *execs) ContainerExecStart(ctx context.Context, id string, o backend.ExecStartConfig) error {
	x, err := e.execution(id)
	if err != nil {
		return err
	}
	e.mu.Lock()
	again := x.started
	x.started, x.running = true, true
	e.mu.Unlock()
	if again {
		return errdefs.Conflict(fmt.Errorf("exec %s has already run", id))
	}
	detached := o.Stdin == nil && o.Stdout == nil && o.Stderr == nil
	if detached {
		ctx = e.table.base
	}
	if !x.options.AttachStdin {
		o.Stdin = nil
	}
	runs, done := make(chan struct{}), make(chan error, 1)
	go func() {
		code, err := e.run(ctx, x, o, func() { close(runs) })
		if err != nil {
			code = 126
		}
		e.mu.Lock()
		x.running, x.code = false, &code
		e.mu.Unlock()
		time.AfterFunc(keptExecs, func() {
			e.mu.Lock()
			defer e.mu.Unlock()
			delete(e.all, id)
		})
		done <- err
	}()
	if detached {
		select {
		case <-runs:
			return nil
		case err := <-done:
			return err
		}
	}
	return <-done
}

// run runs the process, copies its input and output, and returns its exit code. It calls runs once the process has
// started.
func (e *execs) run(ctx context.Context, x *execution, o backend.ExecStartConfig, runs func()) (int, error) {
	// A container that is just starting has no process yet whose namespaces could be entered.
	if err := e.table.awaitProcess(ctx, x.c); err != nil {
		return 0, err
	}
	spec, err := x.c.lastSpec()
	if err != nil {
		return 0, err
	}
	data, err := e.launcher.execProcess(x.c, x.options, spec)
	if err != nil {
		return 0, err
	}
	var terminal func() (master, slave *os.File, err error)
	if x.options.Tty && spec.Launch {
		terminal = func() (*os.File, *os.File, error) { return shim.OpenTerminal(x.c.dir, e.table.nativePid(x.c)) }
	} else if x.options.Tty {
		terminal = pty.Open
	}
	s, err := openStreams(terminal, o.Stdin, whileThere(o.Stdout), whileThere(o.Stderr))
	if err != nil {
		return 0, err
	}
	defer s.close()
	if s.terminal != nil {
		if o.ConsoleSize != nil {
			_ = pty.Setsize(s.terminal, &pty.Winsize{Rows: uint16(o.ConsoleSize[0]), Cols: uint16(o.ConsoleSize[1])})
		}
		e.mu.Lock()
		x.terminal = s.terminal
		e.mu.Unlock()
	}
	var once sync.Once
	started := func(pid int) {
		e.mu.Lock()
		x.pid = pid
		e.mu.Unlock()
		s.given()
		once.Do(runs)
	}
	defer s.finish()
	if x.checkRuns != nil {
		return x.c.shim().Check(ctx, data, s.theirs, func(pid int) {
			x.checkRuns()
			started(pid)
		})
	}
	return x.c.shim().Exec(ctx, data, x.options.Tty, s.theirs, started)
}

// ContainerExecResize implements Docker's container backend.
func (e *execs) ContainerExecResize(_ context.Context, id string, height, width uint32) error {
	x, err := e.execution(id)
	if err != nil {
		return err
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	if x.terminal == nil || !x.running {
		return errdefs.Conflict(errors.New("the exec process has no terminal, or does not run"))
	}
	return pty.Setsize(x.terminal, &pty.Winsize{Rows: uint16(height), Cols: uint16(width)})
}

// streams connect a client's reader and writers with a process that the shim starts, which needs file descriptors.
// theirs are the ends that go to the shim, and ours are the ends that the engine reads.
type streams struct {
	theirs   shim.Streams
	terminal *os.File
	ours     []*os.File
	output   shim.Copies
	once     sync.Once
}

// openStreams connects the client's streams to a terminal, which the function terminal opens. If that is nil, it makes
// a pipe for each stream that is not nil.
func openStreams(
	terminal func() (master, slave *os.File, err error), stdin io.Reader, stdout, stderr io.Writer,
) (s *streams, err error) {
	s = &streams{}
	defer func() {
		if err != nil {
			s.close()
		}
	}()
	if terminal != nil {
		var slave *os.File
		if s.terminal, slave, err = terminal(); err != nil {
			return s, err
		}
		s.theirs.Stdin = slave
		s.ours = append(s.ours, s.terminal)
		s.copyIn(s.terminal, stdin, keepOpen)
		s.copyOut(stdout, s.terminal)
		return s, nil
	}
	if stdin != nil {
		r, w, err := os.Pipe()
		if err != nil {
			return s, err
		}
		s.theirs.Stdin = r
		s.copyIn(w, stdin, closeAtEOF)
	}
	for _, o := range []struct {
		to     io.Writer
		theirs **os.File
	}{{stdout, &s.theirs.Stdout}, {stderr, &s.theirs.Stderr}} {
		if o.to == nil {
			continue
		}
		r, w, err := os.Pipe()
		if err != nil {
			return s, err
		}
		*o.theirs = w
		s.ours = append(s.ours, r)
		s.copyOut(o.to, r)
	}
	return s, nil
}

// What copyIn does with its destination when the input ends.
const (
	closeAtEOF = true
	keepOpen   = false
)

// copyIn copies the client's input. It ends with the client's connection.
func (s *streams) copyIn(to *os.File, from io.Reader, closes bool) {
	if from == nil {
		return
	}
	go func() {
		_, _ = io.Copy(to, from)
		if closes {
			_ = to.Close()
		}
	}()
}

// whileThere returns a writer that ignores output after a client has gone: the process keeps running, as in Docker.
func whileThere(client io.Writer) io.Writer {
	if client == nil {
		return nil
	}
	return &clientOutput{client: client}
}

type clientOutput struct {
	client io.Writer
	gone   bool
}

func (c *clientOutput) Write(b []byte) (int, error) {
	if !c.gone {
		_, err := c.client.Write(b)
		c.gone = err != nil
	}
	return len(b), nil
}

// copyOut copies output to the client. If that fails, the other side gets an error, too.
func (s *streams) copyOut(to io.Writer, from *os.File) {
	if to != nil {
		s.output.Go(from, func(data []byte) error {
			_, err := to.Write(data)
			if err != nil {
				_ = from.Close()
			}
			return err
		})
	}
}

// given closes the engine's copies of theirs, once the shim has received them.
func (s *streams) given() {
	s.once.Do(func() {
		for _, f := range []*os.File{s.theirs.Stdin, s.theirs.Stdout, s.theirs.Stderr} {
			if f != nil {
				_ = f.Close()
			}
		}
	})
}

// finish waits for the rest of the output.
func (s *streams) finish() {
	s.given()
	s.output.Wait()
}

func (s *streams) close() {
	s.given()
	for _, f := range s.ours {
		_ = f.Close()
	}
}
