package netstack

import (
	"cmp"
	"errors"
	"io"
	"maps"
	"net"
	"net/netip"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"
)

// kernelConns has a node's connections through kernel sockets in the namespaces of its tasks. Safe for concurrent use.
type kernelConns struct {
	proxy   *proxy
	buffers *stackBuffers
	pipes   pipePool

	mu     sync.Mutex
	open   map[*kernelConn]struct{}
	tuples map[Tuple]int // a port may be used again before its last connection is closed here
	closed bool
}

func newKernelConns(p *proxy, buffers *stackBuffers) *kernelConns {
	return &kernelConns{proxy: p, buffers: buffers, open: map[*kernelConn]struct{}{}, tuples: map[Tuple]int{}}
}

// add wraps and registers a socket that connectSocket has returned. It owns the socket, even if it fails.
func (k *kernelConns) add(l *Link, socket *hostConn, task netip.AddrPort) (*kernelConn, error) {
	c := &kernelConn{
		duplex: socket, socket: socket, all: k, link: l,
		tuple: Tuple{Local: addrPortOf(socket.LocalAddr()), Remote: task},
	}
	c.buffer.init(k.buffers, socket)
	c.acknowledgeBeforeWaiting()
	l.meter.task.addConnection()
	k.mu.Lock()
	k.open[c] = struct{}{}
	k.tuples[c.tuple]++
	closed := k.closed
	k.mu.Unlock()
	if closed {
		c.abort()
		return nil, net.ErrClosed
	}
	return c, nil
}

// remove unregisters a connection, and releases its buffer and its share of descriptors. It may be called more than
// once.
func (k *kernelConns) remove(c *kernelConn) {
	c.buffer.release()
	k.mu.Lock()
	defer k.mu.Unlock()
	if _, ok := k.open[c]; !ok {
		return
	}
	delete(k.open, c)
	k.tuples[c.tuple]--
	if k.tuples[c.tuple] == 0 {
		delete(k.tuples, c.tuple)
	}
	c.link.f.socketFiles.release(1)
}

// has reports whether a connection has these addresses, which the stack must then avoid.
func (k *kernelConns) has(t Tuple) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.tuples[t] > 0
}

func (k *kernelConns) list() []Tuple {
	k.mu.Lock()
	defer k.mu.Unlock()
	return slices.Collect(maps.Keys(k.tuples))
}

// close resets all connections. No more can be added.
func (k *kernelConns) close() {
	k.mu.Lock()
	k.closed = true
	open := slices.Collect(maps.Keys(k.open))
	k.mu.Unlock()
	for _, c := range open {
		c.abort()
	}
	k.pipes.close()
}

// kernelConn is a connection to a task through a kernel socket in its namespace. Its data bypasses the task's link, so
// it does the link's work itself: it counts the data, and holds it back while the task is fenced, which means cut off
// from the network (Config.Fenced).
type kernelConn struct {
	duplex // socket, without the methods of net.TCPConn with which io.Copy would bypass Read and Write
	socket *hostConn
	all    *kernelConns
	link   *Link
	tuple  Tuple
	buffer socketBuffer

	reading sync.Mutex
	owesAck atomic.Bool // data was read, and nothing was sent since
}

// acknowledgeBeforeWaiting makes a reader that finds no more data send the acknowledgement that the kernel would delay
// for 40 ms. A task that uses Nagle's algorithm waits for it before it sends the rest of its answer.
func (c *kernelConn) acknowledgeBeforeWaiting() {
	const once = 2 // an even value leaves the delay on for later ones
	read := c.socket.reader.retry
	c.socket.reader.retry = func(fd uintptr) bool {
		done := read(fd)
		if !done && c.owesAck.Swap(false) {
			_ = unix.SetsockoptInt(int(fd), unix.SOL_TCP, unix.TCP_QUICKACK, once)
		}
		return done
	}
}

// Read implements net.Conn. Data that arrived before a reset can still be read, and an error follows it.
func (c *kernelConn) Read(b []byte) (int, error) {
	if len(b) == 0 {
		return 0, nil
	}
	c.reading.Lock()
	defer c.reading.Unlock()
	r := &c.socket.reader
	r.b, r.flags = b, 0
	err := c.socket.raw.Read(r.retry)
	r.b = nil
	if err != nil {
		return 0, err
	}
	if err := c.awaitPassage(c.socket.raw.Read); err != nil {
		c.abort() // what was read is lost
		return 0, err
	}
	if r.n > 0 {
		c.countRead(r.n)
		return r.n, nil
	}
	if failure := c.socket.noteFailure(r.err); failure != nil {
		return 0, c.opError("read", failure)
	}
	return 0, io.EOF
}

// Write implements net.Conn.
func (c *kernelConn) Write(b []byte) (int, error) {
	if err := c.awaitPassage(c.socket.raw.Write); err != nil {
		return 0, err
	}
	c.owesAck.Store(false)
	n, err := c.socket.sendAll(b)
	c.countWritten(n)
	if errno, ok := err.(unix.Errno); ok {
		err = c.opError("write", errno)
	}
	return n, err
}

func (c *kernelConn) opError(op string, err error) error {
	return &net.OpError{Op: op, Net: "tcp", Addr: c.RemoteAddr(), Err: os.NewSyscallError(op, err)}
}

// RemoteAddr implements net.Conn. The socket does not know it if its handshake had to wait.
func (c *kernelConn) RemoteAddr() net.Addr { return net.TCPAddrFromAddrPort(c.tuple.Remote) }

// Quiet reports whether a Read would wait: the connection is open, and has no data.
func (c *kernelConn) Quiet() bool { return c.socket.Quiet() }

// available implements duplex. It checks the fence after the data has arrived, so no data from after the check passes.
func (c *kernelConn) available() (int, error) {
	n, err := c.socket.available()
	if errors.Is(err, errIdle) {
		return 0, err
	}
	if cut := c.awaitPassage(c.socket.whileOpen); cut != nil {
		return 0, cut
	}
	return n, err
}

// take implements duplex.
func (c *kernelConn) take(src duplex, n int, waits func()) (int, error) {
	from, ok := src.(*hostConn)
	if !ok {
		waits()
		return copyAvailable(c, src, n)
	}
	if err := c.awaitPassage(c.socket.whileOpen); err != nil {
		return 0, err
	}
	c.owesAck.Store(false)
	n, err := c.all.pipes.move(c.socket, from, n)
	c.countWritten(n)
	return n, err
}

// give moves up to n available bytes from the task to dst. It is the counterpart of take.
func (c *kernelConn) give(dst *hostConn, n int) (int, error) {
	n, err := c.all.pipes.move(dst, c.socket, n)
	c.countRead(n)
	return n, err
}

func (c *kernelConn) countRead(n int) {
	c.owesAck.Store(true)
	c.link.meter.task.sent.Add(uint64(n))
	c.buffer.afterRead(n)
}

func (c *kernelConn) countWritten(n int) {
	c.link.meter.task.received.Add(uint64(n))
	c.link.idle.recordTCP()
}

// sleep implements sleeper.
func (c *kernelConn) sleep(p *poller, ready func()) { c.socket.sleep(p, ready) }

// fencePoll is how often a connection checks whether its task is still fenced.
const fencePoll = 50 * time.Millisecond

var errFenced = errors.New("the task is fenced")

// awaitPassage waits until the task is not fenced, or returns errFenced if it will stay fenced. After a handover it
// asks the new process with a linkProbe. until is the socket's raw Read or Write, or whileOpen, and its error ends the
// wait.
func (c *kernelConn) awaitPassage(until func(func(uintptr) bool) error) error {
	var first uint32
	for {
		probe := c.link.kernel.probe.Load()
		switch {
		case probe != nil && !probe.gone.Load():
			first = cmp.Or(first, probe.send())
			if probe.await(first, fencePoll) {
				return nil
			}
		case c.link.kernel.severed.Load():
			return errFenced
		case !c.link.isFenced():
			return nil
		case probe != nil: // this process renews no lease any more
			return errFenced
		default:
			time.Sleep(fencePoll)
		}
		if err := until(func(uintptr) bool { return true }); err != nil {
			return err
		}
	}
}
