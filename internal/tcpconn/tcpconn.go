// Package tcpconn ends TCP connections with a reset, whatever they are wrapped in. A proxy must do that when the other
// side has broken, or its peer would take half a transfer for a whole one. It also watches for the end of a
// connection that has to wait.
package tcpconn

import (
	"net"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/meshswarm/meshswarm/internal/ctxtime"
)

// Patience is how long a peer may take nothing of the data that precedes a reset.
const Patience = 10 * time.Second

// maxFlushPause is the longest pause between two checks of a send buffer. Neither the kernel nor gVisor has an event
// for an empty one.
const maxFlushPause = 200 * time.Millisecond

// Resettable is a connection that is no plain socket, such as one of the data plane.
type Resettable interface {
	// Abort resets the connection at once. It may be called at any time, and more than once.
	Abort()
	// Unacknowledged returns how many written bytes the peer has yet to acknowledge, or 0 if the connection is broken.
	Unacknowledged() int
}

// Innermost returns the connection inside all wrappers. A wrapper has a method NetConn, as tls.Conn does.
func Innermost(c net.Conn) net.Conn {
	for {
		wrapper, ok := c.(interface{ NetConn() net.Conn })
		if !ok {
			return c
		}
		c = wrapper.NetConn()
	}
}

// Abort resets a connection at once. The caller still closes it, for the sake of its wrappers.
func Abort(c net.Conn) {
	switch c := Innermost(c).(type) {
	case Resettable:
		c.Abort()
	case *net.TCPConn:
		_ = c.SetLinger(0)
		_ = c.Close()
	default:
		_ = c.Close()
	}
}

// Reset is Abort once the peer has what was written, because a server that refuses an upload sends its answer just
// before the reset.
func Reset(c net.Conn) {
	inner := Innermost(c)
	Await(func() (int64, bool) {
		left := unacknowledged(inner)
		return int64(left), left == 0
	})
	Abort(inner)
}

// Await polls until a transfer is done, or its position has not changed for Patience.
func Await(look func() (position int64, done bool)) {
	var last int64
	progress := time.Now()
	backoff := ctxtime.Backoff{First: time.Millisecond, Max: maxFlushPause}
	for n := 0; time.Since(progress) < Patience; n++ {
		position, done := look()
		if done {
			return
		}
		if position != last {
			last, progress = position, time.Now()
		}
		time.Sleep(backoff.Pause(n))
	}
}

func unacknowledged(c net.Conn) int {
	switch c := c.(type) {
	case Resettable:
		return c.Unacknowledged()
	case *net.TCPConn:
		if raw, err := c.SyscallConn(); err == nil {
			return Unacknowledged(raw)
		}
	}
	return 0
}

// Unacknowledged is Resettable.Unacknowledged for a socket of the kernel. The end of the data counts as one byte.
func Unacknowledged(socket syscall.RawConn) (n int) {
	_ = socket.Control(func(fd uintptr) {
		info, err := unix.GetsockoptTCPInfo(int(fd), unix.IPPROTO_TCP, unix.TCP_INFO)
		if err == nil && info.State != unix.BPF_TCP_CLOSE { // a reset does not clear the count
			n, _ = unix.IoctlGetInt(int(fd), unix.SIOCOUTQ)
		}
	})
	return n
}
