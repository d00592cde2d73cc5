package netstack

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"time"

	"golang.org/x/sys/unix"
	"gvisor.dev/gvisor/pkg/tcpip/header"

	"github.com/meshswarm/meshswarm/internal/ctxtime"
	"github.com/meshswarm/meshswarm/netstack/tasksocket"
)

// firstHandshakeWait is how long the first SYN of a kernel socket may stay unanswered. The time doubles with each
// further one. The kernel's own second SYN would only follow after a second.
const firstHandshakeWait = 20 * time.Millisecond

// errNoKernelPath means that the stack has to make a connection.
var errNoKernelPath = errors.New("no kernel socket leads to the task")

// dialNear connects a site or a host-mode port to a task of this node. It uses a kernel socket in the task's namespace
// if it can, and otherwise the stack (dialTask).
//
// After any failure of the kernel socket except a timeout, the stack tries again. That includes a refusal: the task may
// have bound its listener to a device, or listen at its address in Tables.Fallbacks.
func (p *publisher) dialNear(ctx context.Context, client, task netip.AddrPort) (duplex, error) {
	c, err := p.run.kernel.dial(ctx, client, task)
	if err == nil {
		p.run.proxy.metrics.nearDials.WithLabelValues("kernel").Inc()
		return c, nil
	}
	if !errors.Is(err, errNoKernelPath) {
		return nil, fmt.Errorf("dial task %s: %w", task, err)
	}
	viaStack, err := p.dialTask(ctx, client, task)
	if err != nil {
		return nil, err
	}
	p.run.proxy.metrics.nearDials.WithLabelValues("stack").Inc()
	return viaStack, nil
}

// dial connects to a task from the address that streamSource gives the client.
//
// Loopback answers a SYN within the call. If there is no answer, the task's backlog is full, or it has a connection
// with the same ports through its link. So each further attempt has a new socket, and a port that the kernel chooses.
func (k *kernelConns) dial(ctx context.Context, client, task netip.AddrPort) (*kernelConn, error) {
	t := k.proxy.tables()
	l, src := k.proxy.link(task.Addr()), k.proxy.streamSource(client, task.Addr())
	if l == nil || !src.Addr().IsValid() || !l.takesKernelConns(t) {
		return nil, errNoKernelPath
	}
	deadline := time.Now().Add(k.proxy.limits.task)
	backoff := ctxtime.Backoff{First: firstHandshakeWait, Max: k.proxy.limits.task}
	for n := 0; time.Now().Before(deadline); n++ {
		socket, err := l.connectSocket(ctx, src, task, min(backoff.Pause(n), time.Until(deadline)))
		switch {
		case err == nil:
			return k.add(l, socket, task)
		case ctx.Err() != nil:
			return nil, context.Cause(ctx)
		case errors.Is(err, errUnanswered), errors.Is(err, unix.EADDRNOTAVAIL) && src.Port() != 0:
			src = netip.AddrPortFrom(src.Addr(), 0)
		default:
			return nil, errNoKernelPath
		}
	}
	return nil, context.DeadlineExceeded
}

var errUnanswered = errors.New("the task has not answered the SYN")

// connectSocket makes one attempt to connect. On success, the socket counts in fabric.socketFiles until the caller
// releases it.
func (l *Link) connectSocket(ctx context.Context, src, dst netip.AddrPort, wait time.Duration) (*hostConn, error) {
	family := unix.AF_INET
	if dst.Addr().Is6() {
		family = unix.AF_INET6
	}
	fd, err := l.spareSocket(ctx, family)
	if err != nil {
		return nil, err
	}
	socket, err := startConnect(fd, family, src, l.cfg.Swaps.AddrPort(dst), l.cfg.MTU)
	if err == nil {
		if err = socket.awaitHandshake(ctx, wait); err == nil {
			return socket, nil
		}
		socket.abort()
	}
	l.f.socketFiles.release(1)
	return nil, err
}

// startConnect configures the socket fd and sends the SYN. It owns fd, even if it fails.
func startConnect(fd, family int, src, dst netip.AddrPort, mtu int) (*hostConn, error) {
	file := os.NewFile(uintptr(fd), "task")
	defer file.Close()
	if err := tasksocket.Prepare(fd, family); err != nil {
		return nil, err
	}
	tuneSocket(fd, family, mtu)
	if port := int(src.Port()); port != 0 {
		// The kernel chooses the client's port if that is one of the namespace's ephemeral ports (Linux 6.3).
		_ = unix.SetsockoptInt(fd, unix.SOL_IP, unix.IP_LOCAL_PORT_RANGE, port<<16|port)
	}
	if err := unix.Bind(fd, kernelAddr(netip.AddrPortFrom(src.Addr(), 0))); err != nil {
		return nil, os.NewSyscallError("bind", err)
	}
	if err := unix.Connect(fd, kernelAddr(dst)); err != nil && err != unix.EINPROGRESS {
		return nil, os.NewSyscallError("connect", err)
	}
	c, err := net.FileConn(file)
	if err != nil {
		return nil, err
	}
	socket, ok := duplexOf(c).(*hostConn)
	if !ok {
		_ = c.Close()
		return nil, errors.New("the sandbox has sent no TCP socket")
	}
	_ = socket.SetKeepAliveConfig(hostKeepalive)
	limitUnsent(socket.TCPConn)
	return socket, nil
}

// tuneSocket sets optional socket options, and ignores failures.
func tuneSocket(fd, family, mtu int) {
	_ = unix.SetsockoptString(fd, unix.SOL_TCP, unix.TCP_CONGESTION, "reno") // as the task's end has
	// The kernel derives the task's send buffer from the segment size. With loopback's large segments, each slow
	// download would take megabytes of the task's memory. The kernel still passes many small segments as one packet.
	headers := header.IPv4MinimumSize + header.TCPMinimumSize
	if family == unix.AF_INET6 {
		headers = header.IPv6MinimumSize + header.TCPMinimumSize
	}
	_ = unix.SetsockoptInt(fd, unix.SOL_TCP, unix.TCP_MAXSEG, min(max(mtu, DefaultMTU), maxSocketMTU)-headers)
}

// maxSocketMTU keeps segments far below the first receive buffer.
const maxSocketMTU = 9000

func kernelAddr(at netip.AddrPort) unix.Sockaddr {
	if at.Addr().Is4() {
		return &unix.SockaddrInet4{Addr: at.Addr().As4(), Port: int(at.Port())}
	}
	return &unix.SockaddrInet6{Addr: at.Addr().As16(), Port: int(at.Port())}
}

// awaitHandshake returns errUnanswered if the SYN has no answer within wait. A task that accepts, answers and resets
// at once has accepted, and its reset is left for the reader.
func (c *hostConn) awaitHandshake(ctx context.Context, wait time.Duration) error {
	var result error
	ended := func(fd uintptr) bool {
		result = handshakeResult(int(fd))
		return result != errUnanswered
	}
	look := func(fd uintptr) { ended(fd) }
	if err := c.raw.Control(look); err != nil || result != errUnanswered {
		return errors.Join(err, result)
	}
	_ = c.SetWriteDeadline(time.Now().Add(wait))
	stop := context.AfterFunc(ctx, func() { _ = c.SetWriteDeadline(time.Unix(1, 0)) })
	_ = c.raw.Write(ended)
	if !stop() {
		return context.Cause(ctx)
	}
	_ = c.raw.Control(look) // on a busy machine, the deadline may overtake the answer
	_ = c.SetWriteDeadline(time.Time{})
	return result
}

func handshakeResult(fd int) error {
	info, err := unix.GetsockoptTCPInfo(fd, unix.IPPROTO_TCP, unix.TCP_INFO)
	switch {
	case err != nil:
		return err
	case info.State == unix.BPF_TCP_SYN_SENT:
		return errUnanswered
	case info.State == unix.BPF_TCP_CLOSE && info.Bytes_acked == 0: // the SYN counts as one
		return errRefused
	}
	return nil
}
