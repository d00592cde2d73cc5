package engine

import (
	"context"
	"errors"
	"io"
	"time"

	"github.com/docker/docker/api/types/backend"
	"github.com/docker/docker/pkg/stdcopy"

	"github.com/meshswarm/meshswarm/engine/shim"
	"github.com/meshswarm/meshswarm/internal/ctxtime"
)

// console connects clients with the input, the output and the terminal of containers.
type console struct{ table *containerTable }

// ContainerAttach implements Docker's container backend. `docker run` attaches before it starts the container, which
// then waits for it, so that no output is lost.
func (con *console) ContainerAttach(name string, o *backend.ContainerAttachConfig) error {
	c, err := con.table.find(name)
	if err != nil {
		return err
	}
	con.table.mu.Lock()
	early := o.Stream && !c.Running
	if early {
		c.clients++
	}
	con.table.mu.Unlock()
	arrived := func() {
		con.table.mu.Lock()
		defer con.table.mu.Unlock()
		if early {
			early = false
			c.clients--
		}
	}
	defer arrived()
	ctx, cancel := context.WithCancel(con.table.base)
	defer cancel()
	stdin, stdout, stderr, err := o.GetStreams(!c.Config.Tty, cancel)
	if err != nil {
		return err
	}
	defer stdin.Close()
	if o.MuxStreams && !c.Config.Tty {
		stdout = stdcopy.NewStdWriter(stdout, stdcopy.Stdout)
		stderr = stdcopy.NewStdWriter(stderr, stdcopy.Stderr)
	}
	if !o.UseStdout {
		stdout = nil
	}
	if !o.UseStderr || c.Config.Tty {
		stderr = nil
	}
	if o.Logs {
		if err := writeLogs(ctx, c, stdout, stderr); err != nil {
			return err
		}
	}
	if !o.Stream {
		return nil
	}
	var in io.Reader
	if o.UseStdin && c.Config.OpenStdin {
		in = stdin
	}
	s, err := openStreams(nil, in, stdout, stderr)
	if err != nil {
		return err
	}
	defer s.close()
	if err := con.connect(ctx, c, s.theirs); err != nil {
		return nil // the client has gone, or the container did not start: whoever started it gets the error
	}
	arrived()
	s.given()
	select {
	case <-s.output.Ended():
	case <-ctx.Done():
	}
	return nil
}

// connect waits until the container starts, and connects the streams with it.
func (con *console) connect(ctx context.Context, c *ctr, s shim.Streams) error {
	err := con.table.await(ctx, c, func() (bool, error) { return c.Running || c.removed, nil })
	for err == nil {
		if err = c.shim().Attach(ctx, s); !errors.Is(err, shim.ErrGone) {
			return err
		}
		if now := con.table.current(c); !now.Running || now.Pid != 0 { // it is not starting
			return err
		}
		err = ctxtime.Sleep(ctx, 5*time.Millisecond) // its shim does not listen yet
	}
	return err
}

// ContainerResize implements Docker's container backend.
func (con *console) ContainerResize(ctx context.Context, name string, height, width uint32) error {
	c, err := con.table.find(name)
	if err != nil {
		return err
	}
	return c.shim().Resize(ctx, int(height), int(width))
}
