package shim

import (
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"

	"github.com/creack/pty"
	"golang.org/x/sys/unix"

	"github.com/meshswarm/meshswarm/engine/native"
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
		open := pty.Open
		if s.spec.Launch {
			open = func() (*os.File, *os.File, error) { return openTerminal(os.Getpid(), s.dir) }
		}
		master, slave, err := open()
		if err != nil {
			return nil, fmt.Errorf("open a terminal: %w", err)
		}
		_ = pty.Setsize(master, &pty.Winsize{Rows: uint16(s.spec.Console[0]), Cols: uint16(s.spec.Console[1])})
		cmd.Stdin, cmd.Stdout, cmd.Stderr = slave, slave, slave
		cmd.SysProcAttr.Setctty = true
		s.terminal, s.input = master, master
		out.theirs = append(out.theirs, slave)
		out.after = append(out.after, master)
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
		out.theirs = append(out.theirs, w)
		out.after = append(out.after, r)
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

// OpenTerminal opens a terminal of a container that the native runtime runs, given its directory and its first process.
func OpenTerminal(dir string, first int) (master, slave *os.File, err error) {
	return openTerminal(shimOf(first), dir)
}

// openTerminal opens a terminal in the devpts that a shim has mounted.
func openTerminal(shim int, dir string) (master, slave *os.File, err error) {
	root, err := os.Open(fmt.Sprintf("/proc/%d/root", shim))
	if err != nil {
		return nil, nil, errEnded
	}
	defer root.Close()
	const flags = unix.O_RDWR | unix.O_NOCTTY | unix.O_NONBLOCK
	fd, err := native.Root(root.Fd()).Open(filepath.Join(dir, TerminalsDir, "ptmx"), flags)
	if err != nil {
		return nil, nil, err
	}
	master = os.NewFile(uintptr(fd), "ptmx")
	if err := unix.IoctlSetPointerInt(fd, unix.TIOCSPTLCK, 0); err != nil {
		return nil, nil, errors.Join(err, master.Close())
	}
	peer, _, errno := unix.Syscall(unix.SYS_IOCTL, uintptr(fd), unix.TIOCGPTPEER,
		unix.O_RDWR|unix.O_NOCTTY|unix.O_CLOEXEC)
	if errno != 0 {
		return nil, nil, errors.Join(errno, master.Close())
	}
	return master, os.NewFile(peer, "pts"), nil
}
