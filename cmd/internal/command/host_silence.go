package command

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"sync/atomic"
	"syscall"
	"time"
)

// maxSilence is how long a machine may leave packets unacknowledged before its connections end. One that has lost power
// closes nothing, and TCP alone would wait for up to a quarter of an hour. A node that is only slow to answer or to
// read is not affected, because its kernel acknowledges.
const maxSilence = 30 * time.Second

// dialTLS returns a connection after its handshake.
func (p *Program) dialTLS(ctx context.Context, addr string, secure *tls.Config) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()
	plain, err := p.dialTCP(ctx, addr)
	if err != nil {
		return nil, err
	}
	conn := tls.Client(plain, secure)
	if err := conn.HandshakeContext(ctx); err != nil {
		_ = plain.Close()
		return nil, err
	}
	return conn, nil
}

func (p *Program) dialTCP(ctx context.Context, addr string) (net.Conn, error) {
	if p.DialTCP != nil {
		return p.DialTCP(ctx, addr)
	}
	return dialWatched(ctx, addr, maxSilence)
}

// dialWatched returns a TCP connection that fails when the other machine has been silent for limit.
func dialWatched(ctx context.Context, addr string, limit time.Duration) (net.Conn, error) {
	const probes = 5
	every := limit / (probes + 1)
	dialer := net.Dialer{
		Timeout:         dialTimeout,
		KeepAliveConfig: net.KeepAliveConfig{Enable: true, Idle: every, Interval: every, Count: probes},
	}
	conn, err := dialer.DialContext(ctx, "tcp", addr)
	if err != nil {
		return nil, err
	}
	tcp := conn.(*net.TCPConn)
	raw, err := tcp.SyscallConn()
	if err != nil {
		return nil, errors.Join(err, conn.Close())
	}
	watched := &watchedConn{Conn: conn, tcp: tcp, limit: limit}
	limitRetransmission(raw, limit, watched.giveUp) // keep-alive does not probe while data is unacknowledged
	return watched, nil
}

// watchedConn is a connection whose errors name a machine that has gone silent.
type watchedConn struct {
	net.Conn
	tcp    *net.TCPConn
	limit  time.Duration
	silent atomic.Bool
}

func (c *watchedConn) giveUp() {
	c.silent.Store(true)
	_ = c.Close() // its users get the error
}

func (c *watchedConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	return n, c.explain(err)
}

func (c *watchedConn) Write(b []byte) (int, error) {
	n, err := c.Conn.Write(b)
	return n, c.explain(err)
}

// CloseWrite ends the sending half.
func (c *watchedConn) CloseWrite() error { return c.tcp.CloseWrite() }

func (c *watchedConn) explain(err error) error {
	if errors.Is(err, syscall.ETIMEDOUT) {
		c.silent.Store(true) // the kernel reports it only once
	}
	if err == nil || !c.silent.Load() {
		return err
	}
	return &unreachableError{fmt.Sprintf("the machine at %s has not answered for %v: it is down, or the network is. "+
		"What the command has begun may continue in the swarm", c.RemoteAddr(), c.limit)}
}
