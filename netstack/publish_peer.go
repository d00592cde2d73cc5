package netstack

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/meshswarm/meshswarm/internal/budget"
)

const (
	// The connections of one node, and of all, whose requests have not arrived yet. The budget admits the others.
	maxNodeUnread = 2048
	maxPeerUnread = 8192
	// peerHeaderTimeout is how long a node may take to send its request.
	peerHeaderTimeout = 3 * time.Second
	// maxEarlyData is how many of the client's bytes go with the request. They fit into TCP's first window.
	maxEarlyData = 8 << 10
)

// noClient is the client address of the node's own connections to tasks. A task sees its gateway instead.
var noClient = netip.AddrPortFrom(netip.IPv4Unspecified(), 0)

// DialTask connects to a port of a task that is in the Tables.Sites of its node. node is that node's mesh address, zero
// for this one. The task sees the gateway of its network as the client. An error is a net.Error with Timeout if there
// was no answer.
func (n *Netstack) DialTask(ctx context.Context, node netip.Addr, task netip.AddrPort) (net.Conn, error) {
	r := n.proxy.live.Load()
	if r == nil {
		return nil, errors.New("the node's network does not run")
	}
	c, err := r.publish.dial(ctx, PortBackend{Node: node}, caller{addr: noClient, near: true}, task)
	if err != nil {
		return nil, err
	}
	return c, nil
}

// DialOwnTask is DialTask for any port of a task of this node. A refusal does not make published ports avoid the task.
func (n *Netstack) DialOwnTask(ctx context.Context, task netip.AddrPort) (net.Conn, error) {
	r := n.proxy.live.Load()
	if r == nil {
		return nil, errors.New("the node's network does not run")
	}
	c, err := r.publish.dialTask(ctx, noClient, task)
	if err != nil {
		return nil, err
	}
	return c, nil
}

// dialPeer connects to a task of another node. After a failure, new clients avoid the node for a while if it did not
// accept the connection. Otherwise they avoid the task, unless the node does not know it.
func (p *publisher) dialPeer(ctx context.Context, node netip.Addr, client caller, task netip.AddrPort) (duplex, error) {
	c, err := p.dialNode(ctx, node)
	if err != nil {
		p.avoid.add(node)
		return nil, err
	}
	if err := p.requestTask(ctx, c, client, task); err != nil {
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
	ctx, cancel := context.WithTimeout(ctx, p.run.proxy.limits.peer)
	defer cancel()
	c, err := p.run.ip.dialTCP(ctx, netip.AddrPortFrom(self, 0), netip.AddrPortFrom(node, peerPort))
	if err != nil {
		return nil, fmt.Errorf("dial node %s: %w", node, err)
	}
	c.followPath()
	return c, nil
}

// errUnknownTask means that the node's tables do not have the task, either no longer or not yet.
var errUnknownTask = errors.New("the node does not run it")

// errMayHaveData means that a task may have received the client's first data. The client must not be sent to another
// task, because its request might then be executed twice.
var errMayHaveData = errors.New("the task may have got the client's first data")

// requestTask asks a node to connect c to its task, and waits for the answer. The client's first data is sent with the
// request, which saves a round trip. That data stays in the client's socket until the task has accepted.
func (p *publisher) requestTask(ctx context.Context, c net.Conn, client caller, task netip.AddrPort) error {
	chunk := chunks.Get().(*[]byte)
	request := peerRequest{task: task, client: client.addr}.append((*chunk)[:0])
	early, deadline := 0, time.Now().Add(p.run.proxy.limits.answer)
	if client.conn != nil {
		early, _ = client.conn.receive((*chunk)[len(request):][:maxEarlyData], unix.MSG_PEEK)
	}
	if last, ok := ctx.Deadline(); ok && early > 0 {
		deadline = last // once data is sent, no other backend will be tried
	}
	_ = c.SetDeadline(deadline)
	_, err := c.Write(request[:len(request)+early])
	chunks.Put(chunk)
	if err != nil {
		return fmt.Errorf("send request: %w", err)
	}
	var answer [1]byte
	if _, err := c.Read(answer[:]); err != nil {
		if early > 0 && !errors.Is(err, io.EOF) {
			err = errors.Join(err, errMayHaveData)
		}
		return fmt.Errorf("wait for the answer: %w", err)
	}
	_ = c.SetDeadline(time.Time{})
	if answer[0] == peerOK && early > 0 {
		client.traffic.addData(early, sentByClient)
		if _, err := io.CopyN(io.Discard, client.conn, int64(early)); err != nil {
			return errors.Join(err, errMayHaveData)
		}
	}
	return peerError(answer[0])
}

// peerError returns what a node's answer means.
func peerError(answer byte) error {
	switch answer {
	case peerOK:
		return nil
	case peerUnknown:
		return errUnknownTask
	case peerRefused:
		return errRefused
	case peerLate:
		return fmt.Errorf("dial the task: %w", context.DeadlineExceeded)
	case peerBusy:
		return fmt.Errorf("the node is busy: %w", budget.ErrExhausted)
	}
	return fmt.Errorf("the node answered %d, which is unknown here", answer)
}

// peerServer serves other nodes at the mesh address: it joins their clients with tasks of this node.
type peerServer struct {
	pub    *publisher
	unread *connLimit
	flows  flowSet[taskPort]
	udp    *peerUDP

	mu   sync.Mutex
	self netip.Addr // where it has to listen
	tcp  *stackListener
}

func newPeerServer(p *publisher) *peerServer {
	return &peerServer{pub: p, unread: newConnLimit(maxNodeUnread, maxPeerUnread), udp: newPeerUDP(p)}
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
		peer := c.(*stackConn)
		peer.followPath()
		if !s.pub.run.spawn(func() { s.serve(peer) }) {
			peer.abort()
		}
	}
}

// serve joins one connection of another node with the task that it asks for.
func (s *peerServer) serve(peer duplex) {
	node := addrPortOf(peer.RemoteAddr()).Addr()
	if !s.pub.run.proxy.tables().inMesh(node) {
		peer.abort()
		return
	}
	req, err := s.readRequest(peer, node)
	var c *taskConn
	if err == nil {
		c, err = s.open(peer, node, req)
	}
	if err != nil {
		s.pub.run.proxy.log.Debug("client of a peer got no task", "peer", node, "err", err)
		closeUnread(peer)
		return
	}
	s.join(taskPort{"tcp", req.task}, c)
}

func (s *peerServer) readRequest(peer duplex, node netip.Addr) (peerRequest, error) {
	if !s.unread.Acquire(node) {
		_, _ = peer.Write([]byte{peerBusy})
		return peerRequest{}, errors.New("too many connections of the node have sent no request")
	}
	defer s.unread.Release(node)
	_ = peer.SetDeadline(time.Now().Add(s.pub.run.proxy.limits.header))
	return readPeerRequest(peer)
}

// payer returns the address whose share of the budget is charged for a node's request: the client, or the node if there
// is none. Sites name no client, because they use one connection for several clients.
func (r peerRequest) payer(node netip.Addr) netip.Addr {
	if r.client.Addr().Unmap().IsUnspecified() {
		return node
	}
	return r.client.Addr()
}

// closeUnread closes a connection whose request was refused, after the other node has closed its side. With unread
// data, Close would send a reset, and a lost answer would not be retransmitted.
func closeUnread(peer duplex) {
	_ = peer.CloseWrite()
	_ = peer.SetDeadline(time.Now().Add(peerAnswerTimeout))
	_, _ = io.CopyN(io.Discard, peer, tcpHeaderSize+maxEarlyData+1)
	_ = peer.Close()
}

// open dials the task of a request, and answers.
func (s *peerServer) open(peer duplex, node netip.Addr, req peerRequest) (*taskConn, error) {
	proxy := s.pub.run.proxy
	_ = peer.SetDeadline(time.Now().Add(proxy.limits.answer))
	if !s.pub.state.Load().hasTask(taskPort{"tcp", req.task}) {
		_, _ = peer.Write([]byte{peerUnknown})
		return nil, fmt.Errorf("task %s: not served by this node", req.task)
	}
	claim := budget.Claim{Service: proxy.tables().serviceOf(req.task.Addr()), Client: req.payer(node)}
	claim.Bytes = peerSpliceCost
	claim.Preferred = claim.Client == node // it stands for many clients
	if !s.pub.run.admit(claim) {
		_, _ = peer.Write([]byte{peerBusy})
		return nil, budget.ErrExhausted
	}
	task, err := s.pub.dialTask(s.pub.run.ctx, req.client, req.task)
	if err != nil {
		s.pub.run.release(claim)
		answer := byte(peerRefused)
		if timedOut(err) {
			answer = peerLate
		}
		_, _ = peer.Write([]byte{answer})
		return nil, err
	}
	if _, err := peer.Write([]byte{peerOK}); err != nil {
		task.abort()
		s.pub.run.release(claim)
		return nil, fmt.Errorf("answer: %w", err)
	}
	_ = peer.SetDeadline(time.Time{})
	return &taskConn{client: peer, task: task, claim: claim}, nil
}

func (s *peerServer) join(key taskPort, c *taskConn) {
	remove, ok := s.flows.add(key, c.cut, c.drain)
	if !ok {
		c.discard(s.pub.run)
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
	})
}
