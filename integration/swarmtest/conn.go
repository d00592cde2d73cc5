package swarmtest

import (
	"bytes"
	"io"
	"net"
	"net/netip"
	"os"
	"time"

	"golang.org/x/sys/unix"

	"github.com/meshswarm/meshswarm/internal/wakeup"
)

// conn is one end of a TCP connection, for one reader at a time. Writes never block: TLS and HTTP/2 hold a mutex while
// they write, and a goroutine that waited for it would stop the virtual clock.
type conn struct {
	sockets *sockets
	addr    netip.AddrPort
	peer    *conn
	wake    chan struct{} // capacity 1: Read has to look again

	inbox         []segment
	closed        bool
	readDeadline  time.Time
	writeDeadline time.Time
	lastAck       time.Time
}

// segment is the data of one write, or without data the end of the stream.
type segment struct {
	data    []byte
	arrives time.Time
}

func (s *sockets) newConnLocked(addr netip.AddrPort) *conn {
	c := &conn{sockets: s, addr: addr, wake: make(chan struct{}, 1), lastAck: time.Now()}
	s.conns[c] = struct{}{}
	return c
}

func (c *conn) lock() (unlock func()) {
	c.sockets.net.mu.Lock()
	return c.sockets.net.mu.Unlock
}

func (c *conn) pathLocked() condition {
	inMesh := c.addr.Addr() == c.sockets.host.mesh
	return c.sockets.net.pathLocked(c.sockets.host, c.peer.sockets.host, inMesh)
}

func (c *conn) Read(p []byte) (int, error) {
	for {
		n, again, err := c.tryRead(p)
		if n > 0 || err != nil || len(p) == 0 {
			return n, err
		}
		var due <-chan time.Time
		if !again.IsZero() {
			due = time.After(time.Until(again))
		}
		select {
		case <-c.wake:
		case <-due:
		}
	}
}

// tryRead reads what has arrived. Otherwise it returns when to try again, or zero if only wake can change the result.
func (c *conn) tryRead(p []byte) (n int, again time.Time, err error) {
	defer c.lock()()
	if err := c.usableLocked(c.readDeadline); err != nil {
		return 0, again, err
	}
	if path := c.pathLocked(); len(c.inbox) == 0 || path.cut || path.stalled {
		return 0, c.readDeadline, nil
	}
	next := &c.inbox[0]
	if time.Now().Before(next.arrives) {
		if !c.readDeadline.IsZero() && c.readDeadline.Before(next.arrives) {
			return 0, c.readDeadline, nil
		}
		return 0, next.arrives, nil
	}
	if next.data == nil {
		return 0, again, io.EOF
	}
	n = copy(p, next.data)
	next.data = next.data[n:]
	if len(next.data) == 0 {
		c.inbox = c.inbox[1:]
	}
	if c.peer.addr.Port() == controlPort {
		c.sockets.host.received += n
	}
	return n, again, nil
}

func (c *conn) usableLocked(deadline time.Time) error {
	if c.closed {
		return net.ErrClosed
	}
	if !deadline.IsZero() && !time.Now().Before(deadline) {
		return os.ErrDeadlineExceeded
	}
	return nil
}

func (c *conn) Write(p []byte) (int, error) {
	defer c.lock()()
	if err := c.usableLocked(c.writeDeadline); err != nil || len(p) == 0 {
		return 0, err
	}
	c.sendLocked(bytes.Clone(p))
	return len(p), nil
}

func (c *conn) sendLocked(data []byte) {
	path := c.pathLocked()
	if !path.cut {
		c.lastAck = time.Now()
	}
	if c.sockets.host != c.peer.sockets.host {
		c.sockets.net.carried += len(data)
	}
	if !c.peer.closed {
		c.peer.inbox = append(c.peer.inbox, segment{data, time.Now().Add(path.delay)})
		wakeup.Send(c.peer.wake)
	}
}

func (c *conn) Close() error {
	defer c.lock()()
	c.closeLocked()
	return nil
}

func (c *conn) closeLocked() {
	if c.closed {
		return
	}
	c.closed, c.inbox = true, nil
	delete(c.sockets.conns, c)
	c.sendLocked(nil)
	wakeup.Send(c.wake)
}

// TCPInfo returns what the kernel would know about acknowledgements, for rpc.Server.Acknowledges.
func (c *conn) TCPInfo() *unix.TCPInfo {
	defer c.lock()()
	switch {
	case c.closed:
		return nil
	case c.pathLocked().cut:
		return &unix.TCPInfo{Unacked: 1, Last_ack_recv: uint32(time.Since(c.lastAck).Milliseconds())}
	}
	return &unix.TCPInfo{}
}

func (c *conn) LocalAddr() net.Addr  { return net.TCPAddrFromAddrPort(c.addr) }
func (c *conn) RemoteAddr() net.Addr { return c.peer.LocalAddr() }

func (c *conn) SetDeadline(t time.Time) error {
	_ = c.SetWriteDeadline(t)
	return c.SetReadDeadline(t)
}

func (c *conn) SetReadDeadline(t time.Time) error {
	defer c.lock()()
	c.readDeadline = t
	wakeup.Send(c.wake)
	return nil
}

func (c *conn) SetWriteDeadline(t time.Time) error {
	defer c.lock()()
	c.writeDeadline = t
	return nil
}
