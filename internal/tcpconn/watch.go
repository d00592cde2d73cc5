package tcpconn

import (
	"net"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// An End is how a peer has ended its side of a connection. TCP does not tell a peer that has hung up from one that has
// closed only its half, and still reads.
type End int

// The values of End.
const (
	// Closed: the peer sends no more, and nothing is left to read.
	Closed End = iota + 1
	// ClosedAfterData: the peer sends no more, and its data has yet to be read.
	ClosedAfterData
	// Broken: the peer has reset the connection, or no longer answers.
	Broken
)

// Watch reports how the peer ends a connection that nobody reads, and consumes nothing. Broken may follow another End.
// Call stop before the next read; it leaves the connection without a read deadline. For a connection that is no socket
// of the kernel, ends is nil.
func Watch(c net.Conn) (ends <-chan End, stop func()) {
	inner := Innermost(c)
	socket, ok := inner.(syscall.Conn)
	if !ok {
		return nil, func() {}
	}
	raw, err := socket.SyscallConn()
	if err != nil {
		return nil, func() {}
	}

	seen, done := make(chan End, 2), make(chan struct{})
	_ = inner.SetReadDeadline(time.Time{})
	go func() {
		defer close(done)

		// The runtime calls the function again at each new event of the socket, even while earlier data is unread.
		var last End
		_ = raw.Read(func(fd uintptr) bool {
			end := endOf(fd)
			if end == Broken || (end != 0 && last == 0) {
				seen <- end
				last = end
			}
			return end == Broken
		})
	}()

	return seen, func() {
		_ = inner.SetReadDeadline(time.Unix(1, 0))
		<-done
		_ = inner.SetReadDeadline(time.Time{})
	}
}

// endOf returns 0 while the peer may still send.
func endOf(fd uintptr) End {
	polled := []unix.PollFd{{Fd: int32(fd), Events: unix.POLLRDHUP}}
	for {
		if _, err := unix.Poll(polled, 0); err != unix.EINTR {
			break
		}
	}

	switch events := polled[0].Revents; {
	case events&(unix.POLLERR|unix.POLLHUP) != 0:
		return Broken
	case events&unix.POLLRDHUP == 0:
		return 0
	}

	if unread, _ := unix.IoctlGetInt(int(fd), unix.SIOCINQ); unread > 0 {
		return ClosedAfterData
	}
	return Closed
}
