package sandbox

import (
	"context"
	"fmt"
	"iter"
	"net/netip"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/meshswarm/meshswarm/internal/fdpass"
	"github.com/meshswarm/meshswarm/netstack/tasksocket"
)

// socketBatch is how many unconnected sockets one request gets.
const socketBatch = 32

// allowTaskSockets prepares the namespace for the node's sockets, if the spec asks for that.
func (s *setup) allowTaskSockets(spec Spec) {
	s.taskSockets = spec.TaskSockets
	if s.taskSockets != tasksocket.Available {
		return
	}
	var err error
	if s.taskSockets, err = tasksocket.SetUp(spec.HasIPv6()); err != nil {
		s.warn("sites and host-mode ports take the slower path through the node's stack: %v", err)
	}
}

// sendUnconnected sends new TCP sockets of this namespace. The node connects them, so the sandbox never waits.
func sendUnconnected(fd int, q request) {
	family := unix.AF_INET
	if q.IPv6 {
		family = unix.AF_INET6
	}
	var sockets []int
	defer func() { fdpass.Close(sockets...) }()
	for range socketBatch {
		s, err := unix.Socket(family, unix.SOCK_STREAM|unix.SOCK_NONBLOCK|unix.SOCK_CLOEXEC, 0)
		if err != nil {
			refuse(fd, fmt.Sprintf("open a socket: %v", err))
			return
		}
		sockets = append(sockets, s)
	}
	send(fd, reply{Version: protocolVersion}, sockets...)
}

// withoutNodeEnds filters out the node's ends of its connections to the task, which are in the same namespace. Only
// those have a local address that is not one of the task's.
func (k *serverState) withoutNodeEnds(all iter.Seq[Socket]) iter.Seq[Socket] {
	if k.Reply.TaskSockets != tasksocket.Available {
		return all
	}
	var own []netip.Addr
	for _, d := range k.Reply.Devices {
		for _, p := range d.Addrs {
			own = append(own, p.Addr())
		}
	}
	return func(yield func(Socket) bool) {
		for s := range all {
			if slices.Contains(own, s.Local.Addr()) && !yield(s) {
				return
			}
		}
	}
}

// taskSocketSource returns the node's side of a sandbox's sockets. dns is any socket that the sandbox has opened.
func taskSocketSource(support tasksocket.Support, dns int, dir string) tasksocket.Source {
	if support != tasksocket.Available {
		return tasksocket.Source{Support: support}
	}
	if !tasksocket.Permitted(dns) {
		return tasksocket.Source{Support: tasksocket.NotPermitted}
	}
	return tasksocket.Source{Support: support, Open: func(ctx context.Context, family int) ([]int, error) {
		return requestUnconnected(ctx, dir, family)
	}}
}

func requestUnconnected(ctx context.Context, dir string, family int) ([]int, error) {
	c, err := dial(ctx, dir)
	if err != nil {
		return nil, err
	}
	defer c.Close()
	q := request{Version: protocolVersion, Want: wantUnconnected, IPv6: family == unix.AF_INET6}
	if err := write(c, q); err != nil {
		return nil, err
	}
	buf := make([]byte, 1024) // the reply has at most an error
	n, sockets, err := fdpass.Read(c, buf, socketBatch)
	if err != nil {
		return nil, fmt.Errorf("read from the sandbox: %w", err)
	}
	_, err = parseReply(buf[:n])
	if err == nil && len(sockets) == 0 {
		err = fmt.Errorf("%w: no sockets in the reply", errProtocol)
	}
	if err != nil {
		fdpass.Close(sockets...)
		return nil, err
	}
	return sockets, nil
}
