package handover

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/meshswarm/meshswarm/internal/fdpass"
)

// A message is JSON, in packets that begin with one of these bytes.
const (
	lastPart = 0
	morePart = 1
)

const (
	partSize = 32 << 10
	// partFiles is below the kernel's limit for one packet (SCM_MAX_FD, 253).
	partFiles  = 200
	maxMessage = 256 << 20
)

// Conn sends messages with file descriptors. Any number of goroutines may send, and one may receive.
type Conn struct {
	conn *net.UnixConn
	mu   sync.Mutex // one message at a time
}

// Pair returns the descriptors of two connected sockets that keep the boundaries of packets. The caller owns them.
func Pair() (a, b int, err error) {
	fds, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_SEQPACKET|unix.SOCK_CLOEXEC, 0)
	return fds[0], fds[1], os.NewSyscallError("socketpair", err)
}

// Socket turns a descriptor of Pair into a connection. It owns fd, also if it fails.
func Socket(fd int) (*net.UnixConn, error) {
	f := os.NewFile(uintptr(fd), "handover")
	defer f.Close()
	c, err := net.FileConn(f)
	if err != nil {
		return nil, err
	}
	u, ok := c.(*net.UnixConn)
	if !ok {
		_ = c.Close()
		return nil, fmt.Errorf("descriptor %d is no unix socket", fd)
	}
	return u, nil
}

// NewConn turns a descriptor of Pair into a Conn. It owns fd, even if it fails.
func NewConn(fd int) (*Conn, error) {
	c, err := Socket(fd)
	if err != nil {
		return nil, err
	}
	return &Conn{conn: c}, nil
}

// Send sends a value as JSON, with copies of the descriptors.
func (c *Conn) Send(v any, fds ...int) error {
	data, err := json.Marshal(v)
	if err != nil {
		return err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for {
		n, files := min(len(data), partSize), min(len(fds), partFiles)
		part := append([]byte{morePart}, data[:n]...)
		rights := fdpass.Rights(fds[:files]...)
		data, fds = data[n:], fds[files:]
		if len(data)+len(fds) == 0 {
			part[0] = lastPart
		}
		if _, _, err := c.conn.WriteMsgUnix(part, rights, nil); err != nil || part[0] == lastPart {
			return err
		}
	}
}

// Receive decodes the next message into v. The caller owns the descriptors. The error is io.EOF if the other end is
// closed.
func (c *Conn) Receive(v any) (fds []int, err error) {
	var data []byte
	part := make([]byte, 1+partSize)
	for last := false; !last && err == nil; {
		n, more, failed := fdpass.Read(c.conn, part, partFiles)
		fds = append(fds, more...)
		switch {
		case failed != nil:
			err = failed
		case n == 0:
			err = io.EOF
		case len(data) > maxMessage:
			err = errors.New("the message is too long")
		default:
			data = append(data, part[1:n]...)
			last = part[0] == lastPart
		}
	}
	if errors.Is(err, io.EOF) || errors.Is(err, unix.ECONNRESET) {
		err = io.EOF
	}
	if err == nil {
		err = json.Unmarshal(data, v)
	}
	if err != nil {
		Close(fds...)
		return nil, err
	}
	return fds, nil
}

// SetDeadline limits how long Send and Receive wait.
func (c *Conn) SetDeadline(t time.Time) error { return c.conn.SetDeadline(t) }

// Dup returns a copy of the connection's descriptor. The caller owns it.
func (c *Conn) Dup() (int, error) { return Dup(c.conn) }

func (c *Conn) Close() error { return c.conn.Close() }

// Dup copies a socket's descriptor. Unlike going through the method File, it never switches the socket to blocking
// mode.
func Dup(c syscall.Conn) (fd int, err error) {
	raw, err := c.SyscallConn()
	if err != nil {
		return -1, err
	}
	if err := raw.Control(func(own uintptr) { fd, err = unix.FcntlInt(own, unix.F_DUPFD_CLOEXEC, 3) }); err != nil {
		return -1, err
	}
	return fd, os.NewSyscallError("fcntl", err)
}

// Close closes descriptors.
func Close(fds ...int) { fdpass.Close(fds...) }
