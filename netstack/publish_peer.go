package netstack

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"sync"
	"time"
)

const (
	// The connection attempts of one node, and of all, that have not reached their task yet.
	maxNodeHalfOpen = 2048
	maxPeerHalfOpen = 8192
	// peerHeaderTimeout is how long a node may take to send its request.
	peerHeaderTimeout = 3 * time.Second
	// maxPeerConns limits the connections of all nodes together.
	maxPeerConns = 32768
)

// DialTask connects to a port of a task that is in the Tables.Sites of its node. node is that node's mesh address, zero
// for this one. The task sees the gateway of its network as the client. An error is a net.Error with Timeout if there
// was no answer.
func (n *Netstack) DialTask(ctx context.Context, node netip.Addr, task netip.AddrPort) (net.Conn, error) {
	r := n.proxy.live.Load()
	if r == nil {
		return nil, errors.New("the node's network does not run")
	}
	c, err := r.publish.dial(ctx, PortBackend{Node: node}, netip.AddrPortFrom(netip.IPv4Unspecified(), 0), task)
	if err != nil {
		return nil, err
	}
	return growingConn{c.(*stackConn)}, nil
}

// DialOwnTask is DialTask for any port of a task of this node. A refusal does not make published ports avoid the task.
func (n *Netstack) DialOwnTask(ctx context.Context, task netip.AddrPort) (net.Conn, error) {
	r := n.proxy.live.Load()
	if r == nil {
		return nil, errors.New("the node's network does not run")
	}
	c, err := r.publish.dialTask(ctx, netip.AddrPortFrom(netip.IPv4Unspecified(), 0), task)
	if err != nil {
		return nil, err
	}
	return growingConn{c}, nil
}

// dialPeer connects to a task of another node. If that fails, the node is avoided for a while if it did not answer,
// otherwise the task.
func (p *publisher) dialPeer(ctx context.Context, node netip.Addr, client, task netip.AddrPort) (duplex, error) {
	c, err := p.dialNode(ctx, node)
	if err != nil {
		p.avoid.add(node)
		return nil, err
	}
	if err := requestTask(c, peerRequest{task: task, client: client}); err != nil {
		if !errors.Is(err, errUnknownTask) {
			p.avoid.add(task.Addr())
		}
		c.abort()
		return nil, fmt.Errorf("dial task %s on node %s: %w", task, node, err)
	}
	return c, nil
}

func (p *publisher) dialNode(ctx context.Context, node netip.Addr) (*stackConn, error) {
	self := p.run.proxy.tables().Self
	if !self.IsValid() || self.Is4() != node.Is4() {
		return nil, errors.New("this node has no mesh address yet")
	}
	ctx, cancel := context.WithTimeout(ctx, peerDialTimeout)
	defer cancel()
	c, err := p.run.ip.dialTCP(ctx, netip.AddrPortFrom(self, 0), netip.AddrPortFrom(node, peerPort))
	if err != nil {
		return nil, fmt.Errorf("dial node %s: %w", node, err)
	}
	return c, nil
}

// errUnknownTask means that the node's tables do not have the task, either no longer or not yet.
var errUnknownTask = errors.New("the node does not run it")

func requestTask(c net.Conn, req peerRequest) error {
	_ = c.SetDeadline(time.Now().Add(peerAnswerTimeout))
	if _, err := c.Write(req.append(make([]byte, 0, tcpHeaderSize))); err != nil {
		return fmt.Errorf("send request: %w", err)
	}
	var answer [1]byte
	if _, err := c.Read(answer[:]); err != nil {
		return fmt.Errorf("wait for the answer: %w", err)
	}
	_ = c.SetDeadline(time.Time{})
	switch answer[0] {
	case peerOK:
		return nil
	case peerUnknown:
		return errUnknownTask
	case peerRefused:
		return errRefused
	case peerLate:
		return fmt.Errorf("dial the task: %w", context.DeadlineExceeded)
	case peerBusy:
		return errors.New("the node has too many attempts under way")
	}
	return fmt.Errorf("the node answered %d, which is unknown here", answer[0])
}

// peerServer serves other nodes at the mesh address: it joins their clients with tasks of this node.
type peerServer struct {
	pub      *publisher
	halfOpen *connLimit
	conns    *connLimit
	flows    flowSet[taskPort]
	udp      *peerUDP

	mu   sync.Mutex
	self netip.Addr // where it has to listen
	tcp  *stackListener
}

func newPeerServer(p *publisher) *peerServer {
	return &peerServer{
		pub:      p,
		halfOpen: newConnLimit(maxNodeHalfOpen, maxPeerHalfOpen),
		conns:    newConnLimit(maxPeerConns, maxPeerConns),
		udp:      newPeerUDP(p),
	}
}

// apply listens at self, and no longer elsewhere.
func (s *peerServer) apply(self netip.Addr) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.self == self && (s.tcp != nil || !self.IsValid()) {
		return
	}
	s.closeLocked()
	s.self = self
	if !self.IsValid() {
		return
	}
	if err := s.listenLocked(); err != nil {
		s.closeLocked()
		s.pub.run.proxy.log.Error("serve other nodes' published ports", "addr", self, "err", err)
	}
}

func (s *peerServer) listenLocked() error {
	at := netip.AddrPortFrom(s.self, peerPort)
	ln, err := s.pub.run.ip.listenTCP(at)
	if err != nil {
		return err
	}
	s.tcp = ln
	s.pub.run.spawn(func() { s.accept(ln) })
	return s.udp.listen(at)
}

func (s *peerServer) closeLocked() {
	if s.tcp != nil {
		_ = s.tcp.Close()
		s.tcp = nil
	}
	s.udp.unlisten()
}

func (s *peerServer) retain(keep func(taskPort) bool) {
	s.flows.retain(keep)
	s.udp.retain(keep)
}

func (s *peerServer) close() {
	s.mu.Lock()
	s.closeLocked()
	s.mu.Unlock()
	s.flows.close()
	s.udp.close()
}

func (s *peerServer) accept(ln *stackListener) {
	for {
		c, err := ln.Accept()
		if err != nil {
			return
		}
		peer := duplexOf(c)
		if !s.pub.run.spawn(func() { s.serve(peer) }) {
			peer.abort()
		}
	}
}

func (s *peerServer) serve(peer duplex) {
	node := addrPortOf(peer.RemoteAddr()).Addr()
	if !s.pub.run.proxy.tables().inMesh(node) || !s.conns.Acquire(node) {
		peer.abort()
		return
	}
	release := func() { s.conns.Release(node) }
	if !s.halfOpen.Acquire(node) {
		_, _ = peer.Write([]byte{peerBusy})
		_ = peer.Close()
		release()
		return
	}
	req, task, err := s.open(peer)
	s.halfOpen.Release(node)
	if err != nil {
		s.pub.run.proxy.log.Debug("client of a peer got no task", "peer", node, "err", err)
		_ = peer.Close()
		release()
		return
	}
	s.join(taskPort{"tcp", req.task}, peer, task, release)
}

// open reads the node's request, dials the task and answers.
func (s *peerServer) open(peer duplex) (peerRequest, duplex, error) {
	_ = peer.SetDeadline(time.Now().Add(peerHeaderTimeout))
	req, err := readPeerRequest(peer)
	if err != nil {
		return req, nil, err
	}
	_ = peer.SetDeadline(time.Now().Add(peerAnswerTimeout))
	if !s.pub.state.Load().hasTask(taskPort{"tcp", req.task}) {
		_, _ = peer.Write([]byte{peerUnknown})
		return req, nil, fmt.Errorf("task %s: not served by this node", req.task)
	}
	task, err := s.pub.dialTask(s.pub.run.ctx, req.client, req.task)
	if err != nil {
		answer := byte(peerRefused)
		if timedOut(err) {
			answer = peerLate
		}
		_, _ = peer.Write([]byte{answer})
		return req, nil, err
	}
	if _, err := peer.Write([]byte{peerOK}); err != nil {
		task.abort()
		return req, nil, fmt.Errorf("answer: %w", err)
	}
	_ = peer.SetDeadline(time.Time{})
	return req, task, nil
}

func (s *peerServer) join(key taskPort, peer, task duplex, done func()) {
	c := &publishedConn{client: peer, task: task}
	remove, ok := s.flows.addDraining(key, c.cut, c.drain)
	if !ok {
		c.cut()
		done()
		return
	}
	if !s.pub.state.Load().hasTask(key) {
		c.cut()
	}
	s.pub.run.proxy.metrics.published.WithLabelValues("tcp", "peer").Inc()
	gauge := s.pub.run.proxy.metrics.conns.WithLabelValues("peer")
	gauge.Inc()
	c.start(s.pub.run, func() {
		gauge.Dec()
		remove()
		done()
	})
}
