package sandbox

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"time"

	"golang.org/x/sys/unix"

	"github.com/meshswarm/meshswarm/internal/fdpass"
)

// connectTimeout is how long a listener of the task may take to accept, in seconds. Other requests wait meanwhile.
const connectTimeout = 2

// Connect connects to a port of the task whose sandbox has the shared directory dir. The connection is made inside the
// task's network namespace, so it also reaches programs that listen on the loopback address only. The caller owns it.
func Connect(ctx context.Context, dir string, port uint16) (net.Conn, error) {
	return connect(ctx, dir, request{Version: protocolVersion, Want: wantConnect, Port: port})
}

func connect(ctx context.Context, dir string, q request) (net.Conn, error) {
	c, err := dial(ctx, dir)
	if err != nil {
		return nil, err
	}
	defer c.Close()
	if err := write(c, q); err != nil {
		return nil, err
	}
	buf := make([]byte, maxReply+1)
	n, fds, err := fdpass.Read(c, buf, maxFiles)
	if err != nil {
		return nil, fmt.Errorf("read from the sandbox: %w", err)
	}
	_, err = parseReply(buf[:n])
	if err == nil && len(fds) != 1 {
		err = fmt.Errorf("%w: %d descriptors for a connection", errProtocol, len(fds))
	}
	if err != nil {
		fdpass.Close(fds...)
		return nil, err
	}
	f := os.NewFile(uintptr(fds[0]), "task")
	defer f.Close()
	conn, err := net.FileConn(f)
	if err != nil {
		return nil, fmt.Errorf("use the connection to the task: %w", err)
	}
	return conn, nil
}

// sendConnection makes the requested connection in this namespace, and sends the socket to the client.
func sendConnection(fd int, q request) {
	to, err := connectLocal(q)
	if err != nil {
		refuse(fd, q.connectFailure(err))
		return
	}
	defer unix.Close(to)
	send(fd, reply{Version: protocolVersion}, to)
}

// destinations returns the addresses that a connect request tries, in their order.
func (q request) destinations() []netip.AddrPort {
	if q.Server.IsValid() {
		return []netip.AddrPort{q.Server}
	}
	return []netip.AddrPort{
		netip.AddrPortFrom(netip.AddrFrom4([4]byte{127, 0, 0, 1}), q.Port),
		netip.AddrPortFrom(netip.IPv6Loopback(), q.Port),
	}
}

// connectFailure returns the text with which a connect request is refused.
func (q request) connectFailure(err error) string {
	if q.Server.IsValid() {
		return fmt.Sprintf("connect to %s: %v", q.Server, err)
	}
	return fmt.Sprintf("port %d of the task: %v", q.Port, err)
}

func connectLocal(q request) (int, error) {
	socketType := unix.SOCK_STREAM
	if q.UDP {
		socketType = unix.SOCK_DGRAM
	}

	var first error
	for _, to := range q.destinations() {
		fd, err := connectTo(to, socketType)
		if err == nil {
			return fd, nil
		}
		first = cmp.Or(first, err)
	}
	return -1, first
}

func connectTo(addr netip.AddrPort, socketType int) (int, error) {
	var to unix.Sockaddr = &unix.SockaddrInet6{Port: int(addr.Port()), Addr: addr.Addr().As16()}
	if addr.Addr().Is4() {
		to = &unix.SockaddrInet4{Port: int(addr.Port()), Addr: addr.Addr().As4()}
	}
	fd, err := unix.Socket(family(addr.Addr()), socketType|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return -1, err
	}
	if err := connectWithin(fd, to, connectTimeout*time.Second); err != nil {
		unix.Close(fd)
		return -1, err
	}
	return fd, unix.SetsockoptTimeval(fd, unix.SOL_SOCKET, unix.SO_SNDTIMEO, &unix.Timeval{})
}

// connectWithin connects a blocking socket, and leaves it with a send timeout. The kernel does not restart a call with
// a timeout after a signal (signal(7)), and Go's runtime sends signals. The next call waits for the same handshake.
func connectWithin(fd int, to unix.Sockaddr, limit time.Duration) error {
	deadline := time.Now().Add(limit)
	for left := limit; left > 0; left = time.Until(deadline) {
		timeout := unix.NsecToTimeval(left.Nanoseconds()) // rounds up, so it is not 0, which means no limit
		if err := unix.SetsockoptTimeval(fd, unix.SOL_SOCKET, unix.SO_SNDTIMEO, &timeout); err != nil {
			return err
		}
		switch err := unix.Connect(fd, to); {
		case errors.Is(err, unix.EINTR):
		case errors.Is(err, unix.EINPROGRESS), errors.Is(err, unix.EALREADY):
			return unix.ETIMEDOUT
		case errors.Is(err, unix.EISCONN):
			return nil
		default:
			return err
		}
	}
	return unix.ETIMEDOUT
}
