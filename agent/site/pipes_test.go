package site

import (
	"io"
	"net"
	"sync"
	"testing"

	"github.com/meshswarm/meshswarm/internal/testing/bubbletest"
)

// inBubble runs a test of time limits with a node whose clock advances only when nothing else can happen.
func inBubble(t *testing.T, change func(*limits), test func(*testing.T, *node)) {
	t.Helper()
	bubbletest.Test(t, func(t *testing.T) {
		test(t, newNodeOn(t, &pipes{ports: map[string]*queue{}}, change))
	})
}

// pipes is a network in memory. A goroutine that waits for a real socket would stop the clock of a bubble.
type pipes struct {
	mu    sync.Mutex
	ports map[string]*queue
}

type pipeListener struct {
	*queue
	addr net.Addr
}

func (l pipeListener) Addr() net.Addr { return l.addr }

type pipeConn struct {
	net.Conn
	remote net.Addr
}

func (c pipeConn) RemoteAddr() net.Addr { return c.remote }

func (p *pipes) listen() net.Listener {
	p.mu.Lock()
	defer p.mu.Unlock()
	q := &queue{conns: make(chan net.Conn), closed: make(chan struct{})}
	addr := &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: 1 + len(p.ports)}
	p.ports[addr.String()] = q
	return pipeListener{q, addr}
}

// dial returns a connection that buffers one write in each direction, so that both ends can write at once.
func (p *pipes) dial(from net.Addr, to string) net.Conn {
	p.mu.Lock()
	listener := p.ports[to]
	p.mu.Unlock()
	client, near := net.Pipe()
	far, server := net.Pipe()
	go carry(far, near)
	go carry(near, far)
	listener.put(pipeConn{server, from})
	return client
}

// carry copies one direction of a connection. It passes on the end after the data.
func carry(dst, src net.Conn) {
	io.Copy(dst, src)
	dst.Close()
}
