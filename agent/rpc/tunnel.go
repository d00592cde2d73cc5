package rpc

import (
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"slices"
	"sync"
	"time"
)

// A node that cannot reach a manager directly connects to it through another manager (ProtoTunnel): it sends the
// address of the one that it wants, after the length in one byte, and gets one byte: tunnelOpen, or tunnelClosed if
// that manager cannot be reached. The node and the manager then run their own TLS connection inside the tunnel, as they
// would on a direct one.
const (
	tunnelOpen   = 1
	tunnelClosed = 0
	// directTime is how long the direct connection to a manager is tried alone.
	directTime = 400 * time.Millisecond
)

// serveTunnel connects a caller with another manager, and returns when one of them has closed the connection.
func (s *Server) serveTunnel(c *tls.Conn) error {
	defer c.Close()
	_ = c.SetDeadline(time.Now().Add(handshakeTimeout))
	length := make([]byte, 1)
	if _, err := io.ReadFull(c, length); err != nil {
		return err
	}
	name := make([]byte, length[0])
	if _, err := io.ReadFull(c, name); err != nil {
		return err
	}
	addr := string(name)
	if !slices.Contains(s.cfg.Managers(), addr) {
		_, _ = c.Write([]byte{tunnelClosed})
		return fmt.Errorf("no manager is known at %q", addr)
	}
	other, err := net.DialTimeout("tcp", addr, dialTimeout)
	if err != nil {
		_, _ = c.Write([]byte{tunnelClosed})
		return err
	}
	defer other.Close()
	if _, err := c.Write([]byte{tunnelOpen}); err != nil {
		return err
	}
	_ = c.SetDeadline(time.Time{})
	var copying sync.WaitGroup
	for _, direction := range [][2]net.Conn{{c, other}, {other, c}} {
		copying.Go(func() {
			_, _ = io.Copy(direction[0], direction[1])
			_ = c.Close()
			_ = other.Close()
		})
	}
	copying.Wait()
	return nil
}

// tunnel is a connection through another manager.
type tunnel struct{ net.Conn }

// NetConn returns the connection to that manager.
func (t tunnel) NetConn() net.Conn { return t.Conn }

// dialTunnel connects to the manager at addr through the one at via, where cfg is for TLS with the latter.
func dialTunnel(ctx context.Context, dial dialFunc, cfg *tls.Config, via, addr string) (net.Conn, error) {
	if len(addr) > 255 {
		return nil, fmt.Errorf("dial %q: %w", addr, ErrUnreachable)
	}
	cfg.NextProtos = []string{ProtoTunnel}
	c, err := dialTLS(ctx, dial, via, cfg)
	if err != nil {
		return nil, err
	}
	stop := context.AfterFunc(ctx, func() { _ = c.Close() })
	answer := make([]byte, 1)
	if _, err = c.Write(append([]byte{byte(len(addr))}, addr...)); err == nil {
		_, err = io.ReadFull(c, answer)
	}
	if err == nil && answer[0] != tunnelOpen {
		err = ErrUnreachable
	}
	if !stop() && err == nil {
		err = context.Cause(ctx)
	}
	if err != nil {
		_ = c.Close()
		return nil, fmt.Errorf("dial %s through %s: %w", addr, via, err)
	}
	return tunnel{c}, nil
}

// dialOrTunnel connects to addr directly. If that fails, or takes longer than directTime, it also tries tunnels through
// the managers that others returns, one more at a time. The first connection that succeeds wins.
func dialOrTunnel(ctx context.Context, dial dialFunc, cfg func() *tls.Config, addr string, others func() []string) (
	net.Conn, error,
) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	type result struct {
		via  string
		conn net.Conn
		err  error
	}
	results, done := make(chan result), make(chan struct{})
	defer close(done)
	try := func(via string, dial func() (net.Conn, error)) {
		c, err := dial()
		select {
		case results <- result{via, c, err}:
		case <-done:
			if err == nil {
				_ = c.Close()
			}
		}
	}
	go try(addr, func() (net.Conn, error) { return dial(ctx, "tcp", addr) })
	late := time.NewTicker(directTime)
	defer late.Stop()
	var failed error // of the direct connection
	for pending, tried := map[string]bool{addr: true}, map[string]bool{}; len(pending) > 0; {
		select {
		case r := <-results:
			if r.err == nil {
				return r.conn, nil
			}
			delete(pending, r.via)
			if r.via == addr {
				failed = r.err
			}
		case <-late.C:
			clear(tried) // a load balancer may choose another manager next time
		}
		for _, via := range others() { // one more in each round: usually the first succeeds
			untried := via != addr && !pending[via] && !tried[via]
			if untried && ctx.Err() == nil {
				pending[via], tried[via] = true, true
				go try(via, func() (net.Conn, error) { return dialTunnel(ctx, dial, cfg(), via, addr) })
				break
			}
		}
	}
	return nil, failed
}
