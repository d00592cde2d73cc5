package shim

import (
	"fmt"
	"io"
	"os"
	"os/exec"

	"github.com/creack/pty"
)

// streams are the shim's ends of a process' input and output.
type streams struct {
	theirs []io.Closer // the process' own ends, which the shim closes after the start
	copies Copies
	after  []io.Closer
}

func (s *streams) started() {
	for _, c := range s.theirs {
		_ = c.Close()
	}
}

// ended waits for the rest of the output.
func (s *streams) ended() {
	s.copies.Wait()
	for _, c := range s.after {
		_ = c.Close()
	}
}

// connect gives the container its input and output.
func (s *shim) connect(cmd *exec.Cmd) (*streams, error) {
	defer close(s.connected)
	out := &streams{}
	write := func(stream string) func([]byte) error {
		return func(data []byte) error {
			s.out.write(stream, data)
			return nil
		}
	}
	if s.spec.TTY {
		master, slave, err := pty.Open()
		if err != nil {
			return nil, fmt.Errorf("open a terminal: %w", err)
		}
		cmd.Stdin, cmd.Stdout, cmd.Stderr = slave, slave, slave
		cmd.SysProcAttr.Setctty = true
		s.terminal, s.input = master, master
		out.theirs, out.after = append(out.theirs, slave), append(out.after, master)
		out.copies.Go(master, write("stdout"))
		return out, nil
	}
	for _, stream := range []struct {
		name string
		to   *io.Writer
	}{{"stdout", &cmd.Stdout}, {"stderr", &cmd.Stderr}} {
		r, w, err := os.Pipe()
		if err != nil {
			return nil, err
		}
		*stream.to = w
		out.theirs, out.after = append(out.theirs, w), append(out.after, r)
		out.copies.Go(r, write(stream.name))
	}
	if s.spec.Stdin {
		r, w, err := os.Pipe()
		if err != nil {
			return nil, err
		}
		cmd.Stdin, s.input = r, w
		out.theirs = append(out.theirs, r)
	}
	return out, nil
}
