package netstack

import (
	"slices"

	"golang.org/x/sys/unix"

	"github.com/meshswarm/meshswarm/netstack/packet"
)

// CloseWrite implements duplex.
func (c *kernelConn) CloseWrite() error {
	if err := c.awaitPassage(c.socket.whileOpen); err != nil {
		return err
	}
	return c.socket.CloseWrite()
}

// Close implements net.Conn.
func (c *kernelConn) Close() error {
	defer c.all.remove(c)
	if c.hasEnded() {
		_ = c.socket.CloseWrite() // loopback ends the connection within this call
		c.endTimeWait()
	}
	return c.socket.Close()
}

// endTimeWait removes what is left in the task of a connection that has ended in both directions.
//
// If the task has closed first, its end stays in TIME_WAIT for a minute, and keeps the mark. It would answer a SYN with
// the same ports that comes through the link inside the namespace, so that connections of the stack stall. A reset
// with the next sequence number ends that state (RFC 1337).
func (c *kernelConn) endTimeWait() {
	next, ok := 0, false
	_ = c.socket.raw.Control(func(fd uintptr) { next, ok = finalSequence(int(fd)) })
	if !ok {
		return
	}
	if p, ok := packet.NewTCP(c.tuple.Local, c.tuple.Remote, uint32(next), 0, packet.RST); ok {
		c.link.write(&p)
		p.Release()
	}
}

// finalSequence returns the sequence number after a socket's FIN, if that was acknowledged and the connection is over.
// The kernel only tells it in repair mode, which changes nothing for such a socket.
func finalSequence(fd int) (next int, ok bool) {
	const sendQueue = 2 // TCP_SEND_QUEUE
	info, err := unix.GetsockoptTCPInfo(fd, unix.IPPROTO_TCP, unix.TCP_INFO)
	if err != nil || info.State != unix.BPF_TCP_CLOSE {
		return 0, false
	}
	if unix.SetsockoptInt(fd, unix.SOL_TCP, unix.TCP_REPAIR, unix.TCP_REPAIR_ON) != nil {
		return 0, false
	}
	_ = unix.SetsockoptInt(fd, unix.SOL_TCP, unix.TCP_REPAIR_QUEUE, sendQueue) // otherwise the next call fails
	next, err = unix.GetsockoptInt(fd, unix.SOL_TCP, unix.TCP_QUEUE_SEQ)
	return next, err == nil
}

func (c *kernelConn) abort() {
	c.socket.abort()
	c.all.remove(c)
}

// Abort implements tcpconn.Resettable.
func (c *kernelConn) Abort() { c.abort() }

// Unacknowledged implements tcpconn.Resettable.
func (c *kernelConn) Unacknowledged() int { return c.unacknowledged() }

// hasEnded reports whether the task has ended its direction or reset the connection.
func (c *kernelConn) hasEnded() (ended bool) {
	_ = c.socket.raw.Control(func(fd uintptr) {
		info, err := unix.GetsockoptTCPInfo(int(fd), unix.IPPROTO_TCP, unix.TCP_INFO)
		ended = err == nil && !slices.Contains(receivingStates, info.State)
	})
	return ended
}

var receivingStates = []uint8{unix.BPF_TCP_ESTABLISHED, unix.BPF_TCP_FIN_WAIT1, unix.BPF_TCP_FIN_WAIT2}
