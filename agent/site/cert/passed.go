package cert

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"
)

// maxHeadless is how many streams of one node may be waiting for their first bytes. The budget limits the others.
const maxHeadless = 2048

// Passed wraps mesh, the listener to which nodes without keys pass their clients' TLS streams. The connections that it
// returns have the client's address as RemoteAddr. While this node holds no keys, it refuses all streams.
func (k *Keyring) Passed(mesh net.Listener) net.Listener {
	ctx, cancel := context.WithCancel(context.Background())
	l := &passedListener{Listener: mesh, conns: make(chan net.Conn), done: ctx.Done(), cancel: cancel}
	l.running.Go(func() {
		defer cancel()
		for {
			c, err := mesh.Accept()
			if err != nil {
				return
			}
			l.running.Go(func() { l.admit(ctx, c, k.holdsKeys()) })
		}
	})
	return l
}

type passedListener struct {
	net.Listener
	conns   chan net.Conn
	done    <-chan struct{}
	cancel  context.CancelFunc
	running sync.WaitGroup
	// senders maps a node's mesh address to the ID of the process that passed its latest stream. A new ID means that
	// the node's agent was replaced.
	senders sync.Map
	// headless maps a node's mesh address to an *atomic.Int32, which counts its streams in admit.
	headless sync.Map
}

// admit reads the beginning of a stream, and hands the rest to Accept.
func (l *passedListener) admit(ctx context.Context, c net.Conn, holdsKeys bool) {
	node, _, _ := net.SplitHostPort(c.RemoteAddr().String())
	counter, _ := l.headless.LoadOrStore(node, new(atomic.Int32))
	headless := counter.(*atomic.Int32)
	defer headless.Add(-1)
	if headless.Add(1) > maxHeadless {
		_ = c.Close()
		return
	}
	stop := context.AfterFunc(ctx, func() { _ = c.Close() })
	_ = c.SetDeadline(time.Now().Add(passTimeout))
	process, client, err := readHead(c)
	stillOpen := stop()
	if stillOpen && holdsKeys && err == nil {
		l.senders.Store(node, process)
		replaced := func() bool { latest, _ := l.senders.Load(node); return latest != process }
		select {
		case l.conns <- &passedConn{c, client, replaced}:
			return
		case <-l.done:
		}
	}
	_ = c.Close()
}

func readHead(r io.Reader) (process [8]byte, client netip.AddrPort, err error) {
	var head [len(process) + 1]byte
	if _, err := io.ReadFull(r, head[:]); err != nil {
		return process, client, err
	}
	addr := make([]byte, head[len(process)])
	if _, err := io.ReadFull(r, addr); err != nil {
		return process, client, err
	}
	if client.UnmarshalBinary(addr) != nil || !client.IsValid() {
		return process, client, errors.New("a passed stream begins with no address")
	}
	return [8]byte(head[:]), client, nil
}

// Accept implements net.Listener. It confirms the stream to the other node only now, so that no confirmed stream is
// lost when the listener closes.
func (l *passedListener) Accept() (net.Conn, error) {
	for {
		select {
		case c := <-l.conns:
			if _, err := c.Write([]byte{1}); err == nil && c.SetDeadline(time.Time{}) == nil {
				return c, nil
			}
			_ = c.Close()
		case <-l.done:
			return nil, fmt.Errorf("accept passed streams: %w", net.ErrClosed)
		}
	}
}

// Close implements net.Listener.
func (l *passedListener) Close() error {
	defer l.running.Wait()
	l.cancel()
	return l.Listener.Close()
}

type passedConn struct {
	net.Conn
	client   netip.AddrPort // as in the stream; its zone is any text
	replaced func() bool
}

// RemoteAddr implements net.Conn.
func (c *passedConn) RemoteAddr() net.Addr {
	return net.TCPAddrFromAddrPort(netip.AddrPortFrom(c.client.Addr().WithZone(""), c.client.Port()))
}

// FromTask reports whether the client is a task of the node that passes the stream on.
func (c *passedConn) FromTask() bool { return c.client.Addr().Zone() == taskZone }

// NetConn is for tcpconn.Innermost.
func (c *passedConn) NetConn() net.Conn { return c.Conn }

// CloseWrite ends the stream towards the client.
func (c *passedConn) CloseWrite() error {
	if half, ok := c.Conn.(interface{ CloseWrite() error }); ok {
		return half.CloseWrite()
	}
	return errors.ErrUnsupported
}

// Leaving reports whether the agent that carries the stream has been replaced, and waits for its clients to leave.
func (c *passedConn) Leaving() bool { return c.replaced() }
