// Package helpersock connects a node with a helper process that runs in a container, such as the copier of volumes. The
// two share a directory. The node listens on a socket there and starts the helper, which connects once. What they say
// is up to them.
//
// It imports only the standard library, because helpers begin before most other packages are initialized. It starts
// nothing that outlives a call.
package helpersock

import (
	"context"
	"fmt"
	"net"
	"os"
	"time"
)

// connectTimeout is how long a helper that runs may take to connect.
const connectTimeout = 30 * time.Second

// Socket is the socket of one kind of helper.
type Socket struct {
	// Network is "unix" or "unixpacket", and File the name in the shared directory.
	Network, File string
}

// address returns the address in an open directory, whose own path may be too long for one.
func (s Socket) address(dir *os.File) *net.UnixAddr {
	return &net.UnixAddr{Net: s.Network, Name: fmt.Sprintf("/proc/self/fd/%d/%s", dir.Fd(), s.File)}
}

// Dial connects a helper to its node. shared is the directory as the helper sees it.
func (s Socket) Dial(shared string) (*net.UnixConn, error) {
	dir, err := os.Open(shared)
	if err != nil {
		return nil, err
	}
	defer dir.Close()
	return net.DialUnix(s.Network, nil, s.address(dir))
}

// Accept listens in the shared directory, calls start, and returns the connection of the helper that it has started.
// The socket's file is gone afterwards. If ctx ends during the wait, the error is its cause. If the helper does not
// connect in time, the error matches os.ErrDeadlineExceeded.
func (s Socket) Accept(ctx context.Context, shared string, start func() error) (*net.UnixConn, error) {
	dir, err := os.Open(shared)
	if err != nil {
		return nil, err
	}
	defer dir.Close()
	listener, err := net.ListenUnix(s.Network, s.address(dir))
	if err != nil {
		return nil, err
	}
	defer listener.Close()
	if err := start(); err != nil {
		return nil, err
	}
	_ = listener.SetDeadline(time.Now().Add(connectTimeout)) // it fails only for a closed listener
	defer context.AfterFunc(ctx, func() { _ = listener.SetDeadline(time.Now()) })()
	conn, err := listener.AcceptUnix()
	if err != nil && ctx.Err() != nil {
		return nil, context.Cause(ctx)
	}
	return conn, err
}
