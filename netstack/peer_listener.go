package netstack

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"sync"
)

// maxListenConns limits the connections of all other nodes together at a port of ListenPeers. The limit is twice that
// of one node if that is more.
const maxListenConns = 1024

// ListenPeers returns a listener for connections that other nodes make with DialPeer to a port of this node's mesh
// address. It keeps listening if that address changes. The remote address of a connection is that of a node, which the
// mesh has authenticated; tasks and the outside cannot connect. Connections arrive while Run runs. Each node can have
// perNode of them.
func (n *Netstack) ListenPeers(port uint16, perNode int) (net.Listener, error) {
	if port == 0 || port == peerPort {
		return nil, fmt.Errorf("port %d of the mesh is not free", port)
	}
	l := &peerListener{
		proxy: n.proxy,
		port:  port,
		conns: make(chan net.Conn),
		done:  make(chan struct{}),
		limit: newConnLimit(perNode, max(2*perNode, maxListenConns)),
	}
	if err := n.proxy.addListener(l); err != nil {
		return nil, err
	}
	n.proxy.apply()
	return l, nil
}

// DialPeer connects to a port of another node's mesh address, where that node listens with ListenPeers. The connection
// has a method ProbeEvery(time.Duration), for callers that have to notice that node's restart while they only read.
func (n *Netstack) DialPeer(ctx context.Context, to netip.AddrPort) (net.Conn, error) {
	r := n.proxy.live.Load()
	if r == nil {
		return nil, errors.New("the node's network does not run")
	}
	self := n.proxy.tables().Self
	if !self.IsValid() || !n.proxy.tables().inMesh(to.Addr()) {
		return nil, fmt.Errorf("dial node %s: no path to it in the mesh", to.Addr())
	}
	c, err := r.ip.dialTCP(ctx, netip.AddrPortFrom(self, 0), to)
	if err != nil {
		return nil, fmt.Errorf("dial node %s: %w", to.Addr(), err)
	}
	c.followPath()
	return c, nil
}

// peerListener implements net.Listener on top of the stack's listeners, which change with the node's address.
type peerListener struct {
	proxy *proxy
	port  uint16
	conns chan net.Conn
	limit *connLimit
	done  chan struct{}
	once  sync.Once
}

// Accept implements net.Listener.
func (l *peerListener) Accept() (net.Conn, error) {
	select {
	case c := <-l.conns:
		return c, nil
	case <-l.done:
		return nil, fmt.Errorf("accept at port %d of the mesh: %w", l.port, net.ErrClosed)
	}
}

// Close implements net.Listener.
func (l *peerListener) Close() error {
	l.once.Do(func() {
		close(l.done)
		l.proxy.removeListener(l)
		l.proxy.apply()
	})
	return nil
}

// Addr implements net.Listener.
func (l *peerListener) Addr() net.Addr {
	return net.TCPAddrFromAddrPort(netip.AddrPortFrom(l.proxy.tables().Self, l.port))
}

// deliver passes a connection to Accept, or ends it.
func (l *peerListener) deliver(r *proxyRun, c net.Conn) {
	remote := c.RemoteAddr()
	node := addrPortOf(remote).Addr()
	if !l.proxy.tables().inMesh(node) || !l.limit.Acquire(node) {
		duplexOf(c).abort()
		return
	}
	gated := &limitedConn{Conn: c, remote: remote, release: sync.OnceFunc(func() { l.limit.Release(node) })}
	select {
	case l.conns <- gated:
		return
	case <-l.done:
	case <-r.ctx.Done():
	}
	duplexOf(c).abort()
	gated.release()
}

// limitedConn releases its place in a connLimit when it is closed.
type limitedConn struct {
	net.Conn
	remote  net.Addr
	release func()
}

// RemoteAddr implements net.Conn. gVisor's is nil once the connection has been reset.
func (c *limitedConn) RemoteAddr() net.Addr { return c.remote }

// NetConn is for tcpconn.Innermost.
func (c *limitedConn) NetConn() net.Conn { return c.Conn }

// CloseWrite ends the sending side.
func (c *limitedConn) CloseWrite() error { return duplexOf(c.Conn).CloseWrite() }

// Close implements net.Conn.
func (c *limitedConn) Close() error {
	defer c.release()
	return c.Conn.Close()
}

func (p *proxy) addListener(l *peerListener) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if _, taken := p.listeners[l.port]; taken {
		return fmt.Errorf("port %d of the mesh is taken", l.port)
	}
	p.listeners[l.port] = l
	return nil
}

func (p *proxy) removeListener(l *peerListener) {
	p.mu.Lock()
	defer p.mu.Unlock()
	delete(p.listeners, l.port)
}

// peerListeners returns what ListenPeers has returned and is not closed.
func (p *proxy) peerListeners() map[*peerListener]struct{} {
	p.mu.Lock()
	defer p.mu.Unlock()
	list := make(map[*peerListener]struct{}, len(p.listeners))
	for _, l := range p.listeners {
		list[l] = struct{}{}
	}
	return list
}

// peerListeners holds the stack's listener behind each peerListener. One goroutine at a time applies changes.
type peerListeners struct {
	run  *proxyRun
	self netip.Addr
	open map[*peerListener]*stackListener
}

// apply listens at self for each peerListener, and no longer elsewhere. If that fails, it is tried again with the next
// tables.
func (p *peerListeners) apply(self netip.Addr) {
	if self != p.self {
		p.close()
		p.self = self
	}
	wanted := p.run.proxy.peerListeners()
	for l, ln := range p.open {
		if _, ok := wanted[l]; !ok {
			_ = ln.Close()
			delete(p.open, l)
		}
	}
	for l := range wanted {
		if p.open[l] != nil || !self.IsValid() {
			continue
		}
		ln, err := p.run.ip.listenTCP(netip.AddrPortFrom(self, l.port))
		if err != nil {
			p.run.proxy.log.Error("listen for other nodes", "addr", self, "port", l.port, "err", err)
			continue
		}
		p.open[l] = ln
		p.run.spawn(func() { p.accept(l, ln) })
	}
}

func (p *peerListeners) accept(l *peerListener, ln *stackListener) {
	for {
		c, err := ln.Accept()
		if err != nil {
			return
		}
		c.(*stackConn).followPath()
		l.deliver(p.run, c)
	}
}

func (p *peerListeners) close() {
	for l, ln := range p.open {
		_ = ln.Close()
		delete(p.open, l)
	}
}
