package netstack

import (
	"bufio"
	"cmp"
	"errors"
	"io"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/meshswarm/meshswarm/internal/tcpconn"
)

// hostConn is a TCP connection of the host's kernel.
type hostConn struct {
	*net.TCPConn
	raw      syscall.RawConn
	deadline time.Time // for reading
	reader   socketReader
	writer   socketWriter
	writes   atomic.Int32 // calls of Write that have not returned

	nap nap

	mu      sync.Mutex
	aborted bool
}

// newHostConn makes the socket end with a reset, unless Close ends it. If this process is killed, the kernel would
// otherwise send a FIN, and the peer would take half a transfer for a whole one.
func newHostConn(tcp *net.TCPConn, raw syscall.RawConn) *hostConn {
	_ = tcp.SetLinger(0)
	c := &hostConn{TCPConn: tcp, raw: raw}
	r := &c.reader
	r.once, c.writer.retry = r.read, c.writer.send
	r.retry = func(fd uintptr) bool {
		r.read(fd)
		return r.err != unix.EAGAIN
	}
	return c
}

func (c *hostConn) abort() {
	c.mu.Lock()
	c.aborted = true
	_ = c.SetLinger(0) // a concurrent Close may have changed it
	c.mu.Unlock()
	_ = c.Close()
}

// Close lets the kernel send the remaining data and a FIN. It also wakes the reader.
func (c *hostConn) Close() error {
	c.mu.Lock()
	if !c.aborted {
		_ = c.SetLinger(-1)
	}
	c.mu.Unlock()
	defer c.nap.end()
	return c.TCPConn.Close()
}

// Write implements net.Conn. It keeps a reset for Read, because the kernel reports it only once.
func (c *hostConn) Write(b []byte) (int, error) {
	c.writes.Add(1)
	defer c.writes.Add(-1)
	n, err := c.TCPConn.Write(b)
	if errno, ok := errors.AsType[syscall.Errno](err); ok && errno != unix.EPIPE {
		_ = c.noteFailure(errno)
	}
	return n, err
}

// Read implements net.Conn. It returns io.EOF only if the peer has closed its side.
func (c *hostConn) Read(b []byte) (int, error) {
	n, err := c.TCPConn.Read(b)
	if err != io.EOF {
		return n, err
	}
	// A write may just have got the reset. One that waits for room has not.
	tcpconn.Await(func() (int64, bool) { return 0, c.writes.Load() == 0 || c.unacknowledged() > 0 })
	if failure := c.noteFailure(nil); failure != nil {
		return 0, &net.OpError{Op: "read", Net: "tcp", Addr: c.RemoteAddr(), Err: os.NewSyscallError("read", failure)}
	}
	return 0, io.EOF
}

// Quiet reports whether a Read would wait: the connection is open, and has no data.
func (c *hostConn) Quiet() bool {
	var err error
	closed := c.raw.Control(func(fd uintptr) {
		_, err = transfer(unix.SYS_RECVFROM, fd, &untouched[0], 1, unix.MSG_PEEK|unix.MSG_TRUNC)
	})
	if err != nil && err != unix.EAGAIN {
		_ = c.noteFailure(err)
	}
	return cmp.Or(closed, err) == unix.EAGAIN
}

// sleep implements sleeper.
func (c *hostConn) sleep(p *poller, ready func()) { c.nap.sleep(p, c.raw, ready) }

// transfer calls recv(2) or send(2) without waiting. It never blocks, so it can use a raw system call.
func transfer(call, fd uintptr, b *byte, n int, flags uintptr) (int, error) {
	for {
		done, _, errno := syscall.RawSyscall6(call, fd, uintptr(unsafe.Pointer(b)), uintptr(n),
			flags|unix.MSG_DONTWAIT, 0, 0)
		switch errno {
		case 0:
			return int(done), nil
		case unix.EINTR:
		default:
			return 0, errno
		}
	}
}

// socketReader has the arguments and results of a read. Its functions are created once, so reading does not allocate.
type socketReader struct {
	b     []byte
	flags uintptr
	n     int
	err   error
	once  func(fd uintptr)
	retry func(fd uintptr) bool
}

func (r *socketReader) read(fd uintptr) {
	r.n, r.err = transfer(unix.SYS_RECVFROM, fd, unsafe.SliceData(r.b), len(r.b), r.flags)
}

// receive reads data that has arrived, and does not wait.
func (c *hostConn) receive(b []byte, flags uintptr) (int, error) {
	r := &c.reader
	r.b, r.flags = b, flags
	closed := c.raw.Control(r.once)
	r.b = nil
	if closed != nil {
		return 0, closed
	}
	return r.n, r.err
}

// available implements duplex.
func (c *hostConn) available() (n int, err error) {
	if now := time.Now(); c.deadline.Sub(now) < idleAfter/2 { // not at each read, because it costs a system call
		c.deadline = now.Add(idleAfter)
		if err := c.SetReadDeadline(c.deadline); err != nil {
			return 0, err
		}
	}
	// With both flags TCP copies nothing and consumes nothing (tcp(7)).
	r := &c.reader
	r.b, r.flags = untouched[:], unix.MSG_PEEK|unix.MSG_TRUNC
	failed := c.raw.Read(r.retry)
	n, err = r.n, r.err
	switch {
	case errors.Is(failed, os.ErrDeadlineExceeded):
		return 0, errIdle
	case failed != nil:
		return 0, failed
	case n == 0 && err == nil:
		c.writer.mu.Lock()
		defer c.writer.mu.Unlock()
		return 0, cmp.Or(c.writer.failure, io.EOF)
	}
	return n, err
}

// unacknowledged implements duplex.
func (c *hostConn) unacknowledged() int { return tcpconn.Unacknowledged(c.raw) }

// Abort implements tcpconn.Resettable.
func (c *hostConn) Abort() { c.abort() }

// Unacknowledged implements tcpconn.Resettable.
func (c *hostConn) Unacknowledged() int { return c.unacknowledged() }

// untouched is the buffer for peeks that only count bytes. Nothing writes to it, so it occupies no physical memory.
var untouched [streamBatch]byte

// take implements duplex.
func (c *hostConn) take(src duplex, n int, waits func()) (int, error) {
	if task, ok := src.(*kernelConn); ok {
		return task.give(c, n)
	}
	from, ok := src.(*stackConn)
	if !ok {
		waits()
		return copyAvailable(c, src, n)
	}
	w := &c.writer
	w.from, w.waits, w.left, w.err = from, waits, n, nil
	switch closed := c.raw.Write(w.retry); {
	case closed != nil:
		return 0, closed
	case w.err != nil && w.err != unix.EAGAIN:
		return 0, w.err
	}
	return w.done, w.readErr
}

// socketWriter copies data from a stackConn to a kernel socket, piece by piece, as far as the socket has room.
type socketWriter struct {
	from         *stackConn
	waits        func()
	fd           uintptr
	left, done   int
	err, readErr error
	retry        func(fd uintptr) bool // send

	// The kernel reports a reset only once. If a write gets it, the reader sees an ordinary end.
	mu      sync.Mutex // held during send, which does not wait
	failure error
}

// send reports whether the write has ended, as opposed to finding no room.
func (w *socketWriter) send(fd uintptr) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.fd = fd
	w.done, w.readErr = w.from.readTo(w)
	w.noteLocked(w.err)
	ended := w.done > 0 || w.err != unix.EAGAIN
	if !ended {
		w.waits()
	}
	return ended
}

// noteLocked stores the error of a write for the reader, if it means that the connection has broken.
func (w *socketWriter) noteLocked(err error) {
	if err != nil && err != unix.EAGAIN && err != unix.EPIPE { // EPIPE: the data had ended before the reset
		w.failure = err
	}
}

// Write implements io.Writer.
func (w *socketWriter) Write(b []byte) (n int, err error) {
	if w.left <= 0 {
		return 0, io.ErrShortWrite
	}
	flags := uintptr(unix.MSG_NOSIGNAL)
	if len(b) < w.left {
		flags |= unix.MSG_MORE
	}
	n, w.err = transfer(unix.SYS_SENDTO, w.fd, unsafe.SliceData(b), len(b), flags)
	w.left -= n
	if n < len(b) {
		return n, io.ErrShortWrite
	}
	return n, nil
}

// otherConn is a connection of an Egress other than the host's.
type otherConn struct {
	net.Conn
	in *bufio.Reader
}

func (c otherConn) abort() { _ = c.Close() }

func (c otherConn) CloseWrite() error {
	if w, ok := c.Conn.(interface{ CloseWrite() error }); ok {
		return w.CloseWrite()
	}
	return c.Close()
}

func (c otherConn) Read(b []byte) (int, error) { return c.in.Read(b) }

func (c otherConn) available() (int, error) {
	_, err := c.in.Peek(1)
	return c.in.Buffered(), err
}

func (c otherConn) unacknowledged() int { return 0 }

func (c otherConn) take(src duplex, n int, waits func()) (int, error) {
	waits()
	return copyAvailable(c, src, n)
}

// copyAvailable is duplex.take through a buffer.
func copyAvailable(dst io.Writer, src duplex, n int) (int, error) {
	chunk := chunks.Get().(*[]byte)
	defer chunks.Put(chunk)
	n, err := src.Read((*chunk)[:min(n, chunkSize)])
	if err != nil {
		return 0, err
	}
	return dst.Write((*chunk)[:n])
}

func duplexOf(c net.Conn) duplex {
	switch c := c.(type) {
	case duplex:
		return c
	case *net.TCPConn:
		if raw, err := c.SyscallConn(); err == nil {
			return newHostConn(c, raw)
		}
	}
	return otherConn{c, bufio.NewReaderSize(c, chunkSize)}
}

// maxUnsent limits the bytes that a client's socket accepts before the kernel can send them. The default of megabytes
// would cost the machine's memory, and make a slow client seem fast. Data in flight does not count.
const maxUnsent = 64 << 10

// limitUnsent applies maxUnsent, if the kernel can.
func limitUnsent(c *net.TCPConn) {
	if raw, err := c.SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) {
			_ = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_NOTSENT_LOWAT, maxUnsent)
		})
	}
}
