package swarmtest

import (
	"context"
	"net"
	"net/netip"
	"sync"
	"syscall"
	"time"

	"github.com/meshswarm/meshswarm/internal/wakeup"
)

const (
	// latency is how long data takes between two healthy machines.
	latency = 500 * time.Microsecond
	// synPause is when an unanswered attempt to connect is repeated.
	synPause = time.Second
	backlog  = 1024
)

// network carries the connections of all machines. Its lock also guards its hosts, listeners and connections.
type network struct {
	mu       sync.Mutex
	hosts    map[netip.Addr]*host // by the machine's address, and by its mesh address
	parted   map[[2]*host]bool
	lastPort uint16
	carried  int // bytes between different machines
}

// host is a machine in the network.
type host struct {
	addr, mesh netip.Addr
	fault      *Fault
	off        bool
	sockets    *sockets // nil while no agent runs
	received   int      // bytes from other machines' control ports
}

// sockets are those of one process.
type sockets struct {
	net       *network
	host      *host
	listeners map[uint16]*listener
	conns     map[*conn]struct{}
}

// change calls f under the lock, and then makes all connections look at their paths again.
func (n *network) change(f func()) {
	n.mu.Lock()
	defer n.mu.Unlock()
	f()
	for _, h := range n.hosts {
		if h.sockets != nil {
			for c := range h.sockets.conns {
				wakeup.Send(c.wake)
			}
		}
	}
}

// pathLocked returns the condition of the path between two machines. The mesh ends in their agents, and not in their
// kernels, so nothing answers there for an agent that is stalled or dead.
func (n *network) pathLocked(from, to *host, inMesh bool) condition {
	if from == to {
		return condition{}
	}
	path := condition{delay: latency, cut: n.parted[[2]*host{from, to}]}
	for _, h := range []*host{from, to} {
		c, _ := h.fault.get()
		agentSilent := c.stalled || h.sockets == nil
		path.delay += c.delay
		path.stalled = path.stalled || c.stalled
		if c.cut || h.off || (inMesh && agentSilent) {
			path.cut = true
		}
	}
	return path
}

// open powers a machine on, and returns the sockets of its new agent.
func (n *network) open(h *host) *sockets {
	s := &sockets{net: n, host: h, listeners: map[uint16]*listener{}, conns: map[*conn]struct{}{}}
	n.change(func() {
		h.sockets, h.off = s, false
		n.hosts[h.addr] = h
	})
	return s
}

// close does what the kernel does when a process dies.
func (s *sockets) close() {
	s.net.change(func() {
		s.host.sockets = nil
		for _, l := range s.listeners {
			l.closeLocked()
		}
		for c := range s.conns {
			c.closeLocked()
		}
	})
}

func (s *sockets) joinMesh(addr netip.Addr) {
	s.net.mu.Lock()
	defer s.net.mu.Unlock()
	if addr.IsValid() {
		s.host.mesh = addr
		s.net.hosts[addr] = s.host
	}
}

// listen opens a port at both of the machine's addresses.
func (s *sockets) listen(port uint16) (net.Listener, error) {
	s.net.mu.Lock()
	defer s.net.mu.Unlock()
	if s.listeners[port] != nil {
		return nil, syscall.EADDRINUSE
	}
	s.listeners[port] = &listener{sockets: s, port: port, queue: make(chan *conn, backlog)}
	return s.listeners[port], nil
}

// ListenPeers implements meshport.Stack.
func (s *sockets) ListenPeers(port uint16, _ int) (net.Listener, error) { return s.listen(port) }

func (s *sockets) dialTCP(ctx context.Context, _, addr string) (net.Conn, error) {
	to, err := netip.ParseAddrPort(addr)
	if err != nil {
		return nil, err
	}
	return s.dial(ctx, to)
}

func (s *sockets) dial(ctx context.Context, to netip.AddrPort) (net.Conn, error) {
	for {
		c, wait, err := s.connect(to)
		select {
		case <-time.After(wait):
		case <-ctx.Done():
			err = ctx.Err()
		}
		if err != nil {
			if c != nil {
				_ = c.Close()
			}
			return nil, &net.OpError{Op: "dial", Net: "tcp", Addr: net.TCPAddrFromAddrPort(to), Err: err}
		}
		if c != nil {
			return c, nil
		}
	}
}

// connect makes one attempt, whose result is known after wait. Without an answer, both c and err are nil.
func (s *sockets) connect(to netip.AddrPort) (c *conn, wait time.Duration, err error) {
	n := s.net
	n.mu.Lock()
	defer n.mu.Unlock()
	if s.host.sockets != s {
		return nil, latency, net.ErrClosed
	}
	other := n.hosts[to.Addr()]
	if other == nil {
		return nil, synPause, nil
	}
	from, inMesh := s.host.addr, to.Addr() == other.mesh
	if inMesh {
		from = s.host.mesh
	}
	path := n.pathLocked(s.host, other, inMesh)
	if path.cut || !from.IsValid() {
		return nil, synPause, nil
	}
	if other.sockets == nil || other.sockets.listeners[to.Port()] == nil {
		return nil, 2 * path.delay, syscall.ECONNREFUSED
	}
	l := other.sockets.listeners[to.Port()]
	if len(l.queue) == backlog {
		return nil, synPause, nil
	}
	const ephemeral = 1 << 15
	n.lastPort++
	c = s.newConnLocked(netip.AddrPortFrom(from, ephemeral|n.lastPort))
	c.peer = other.sockets.newConnLocked(to)
	c.peer.peer = c
	l.queue <- c.peer
	return c, 2 * path.delay, nil
}

// listener implements net.Listener.
type listener struct {
	sockets *sockets
	port    uint16
	queue   chan *conn
}

func (l *listener) Accept() (net.Conn, error) {
	c, open := <-l.queue
	if !open {
		return nil, net.ErrClosed
	}
	return c, nil
}

func (l *listener) Addr() net.Addr {
	return net.TCPAddrFromAddrPort(netip.AddrPortFrom(l.sockets.host.addr, l.port))
}

func (l *listener) Close() error {
	l.sockets.net.mu.Lock()
	defer l.sockets.net.mu.Unlock()
	l.closeLocked()
	return nil
}

func (l *listener) closeLocked() {
	if l.sockets.listeners[l.port] != l {
		return
	}
	delete(l.sockets.listeners, l.port)
	close(l.queue)
	for c := range l.queue {
		c.closeLocked()
	}
}
