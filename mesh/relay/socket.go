package relay

import (
	"bytes"
	"errors"
	"io"
	"net"
	"sync"
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"
)

const (
	// batchSize is about how much one system call moves.
	batchSize = 128 << 10
	// maxUnsent is how much the kernel may keep beyond what it has sent: a queue there would make all datagrams late.
	maxUnsent = 128 << 10
	// silence is the TCP_USER_TIMEOUT in milliseconds: a connection ends if its data stays unacknowledged for so long.
	silence = 5000
)

// socket is a TCP connection that batches the system calls of the TLS layer above it. TLS alone would read and write
// one record per call, and block when the kernel has no room. A socket reads ahead, and once a queue owns it, collects
// writes until flush. It holds no buffers while it is idle.
type socket struct {
	*net.TCPConn
	raw syscall.RawConn

	// Of the goroutine that reads.
	in         *bytes.Buffer
	beforeRead func() // called when all that has arrived is used up

	mu      sync.Mutex
	collect bool
	out     *bytes.Buffer
}

var batches = sync.Pool{New: func() any { return bytes.NewBuffer(make([]byte, 0, batchSize+2*chunkSize)) }}

// Batched wraps a TCP connection to or from a relay, for use below TLS, so that it needs fewer system calls. The relay
// also works without it, but more slowly. Other kinds of connection are returned unchanged.
func Batched(c net.Conn) net.Conn {
	tcp, ok := c.(*net.TCPConn)
	if !ok {
		return c
	}
	raw, err := tcp.SyscallConn()
	if err != nil {
		return c
	}
	return &socket{TCPConn: tcp, raw: raw, beforeRead: func() {}}
}

// Read implements net.Conn.
func (s *socket) Read(p []byte) (int, error) {
	if s.in == nil {
		s.beforeRead()
		if err := s.fill(); err != nil {
			return 0, err
		}
	}
	n, _ := s.in.Read(p)
	s.in = releaseIfEmpty(s.in)
	return n, nil
}

// fill waits for data, and reads as much as a buffer takes.
func (s *socket) fill() error {
	var errno syscall.Errno
	err := s.raw.Read(func(fd uintptr) bool {
		b := batches.Get().(*bytes.Buffer)
		room := b.AvailableBuffer()[:batchSize]
		var n int
		n, errno = transfer(unix.SYS_READ, fd, room)
		b.Write(room[:n]) // it is there already
		s.in = releaseIfEmpty(b)
		return errno != unix.EAGAIN
	})
	switch {
	case err != nil:
		return err
	case errno != 0:
		return errno
	case s.in == nil:
		return io.EOF
	}
	return nil
}

var errBacklog = errors.New("relay: the other side reads nothing")

// Write implements net.Conn.
func (s *socket) Write(p []byte) (int, error) {
	s.mu.Lock()
	if !s.collect {
		s.mu.Unlock()
		return s.TCPConn.Write(p)
	}
	defer s.mu.Unlock()
	if s.out == nil {
		s.out = batches.Get().(*bytes.Buffer)
	}
	if s.out.Len() > maxQueue { // TLS answers some messages by itself
		return 0, errBacklog
	}
	return s.out.Write(p)
}

// flush sends what was written. Unless it may wait, it fails when the kernel has no room, and keeps the rest.
func (s *socket) flush(wait bool) error {
	var errno syscall.Errno
	err := s.raw.Write(func(fd uintptr) bool {
		s.mu.Lock()
		defer s.mu.Unlock()
		for errno = 0; s.out != nil && errno == 0; s.out = releaseIfEmpty(s.out) {
			var n int
			n, errno = transfer(unix.SYS_WRITE, fd, s.out.Bytes())
			s.out.Next(n)
		}
		return errno != unix.EAGAIN || !wait
	})
	if err == nil && errno != 0 {
		return errno
	}
	return err
}

func releaseIfEmpty(b *bytes.Buffer) *bytes.Buffer {
	if b.Len() > 0 {
		return b
	}
	b.Reset()
	batches.Put(b)
	return nil
}

// transfer reads or writes. The socket never blocks, so Go's scheduler need not wake a thread that could take over.
func transfer(call, fd uintptr, b []byte) (int, syscall.Errno) {
	for {
		n, _, errno := unix.RawSyscall(call, fd, uintptr(unsafe.Pointer(unsafe.SliceData(b))), uintptr(len(b)))
		if errno == 0 {
			return int(n), 0
		}
		if errno != unix.EINTR {
			return 0, errno
		}
	}
}

// takeSocket sets the options of the TCP connection below c. If that is Batched, takeSocket makes it collect writes and
// returns it. Otherwise it returns nil.
func takeSocket(c net.Conn) *socket {
	for {
		inner, ok := c.(interface{ NetConn() net.Conn }) // tls.Conn, and others around a socket
		if !ok {
			break
		}
		c = inner.NetConn()
	}
	limitUnsent(c)
	s, ok := c.(*socket)
	if ok {
		s.mu.Lock()
		s.collect = true
		s.mu.Unlock()
	}
	return s
}

// limitUnsent sets the options of a connection that is a socket.
func limitUnsent(c net.Conn) {
	s, ok := c.(syscall.Conn)
	if !ok {
		return
	}
	raw, err := s.SyscallConn()
	if err != nil {
		return
	}
	_ = raw.Control(func(fd uintptr) { // an older kernel may lack them, and the relay works all the same
		_ = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_NOTSENT_LOWAT, maxUnsent)
		_ = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_USER_TIMEOUT, silence)
	})
}
