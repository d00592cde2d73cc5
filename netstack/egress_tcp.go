package netstack

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"syscall"

	"gvisor.dev/gvisor/pkg/tcpip/header"
	"gvisor.dev/gvisor/pkg/tcpip/stack"
	"gvisor.dev/gvisor/pkg/tcpip/transport/tcp"
	"gvisor.dev/gvisor/pkg/waiter"

	"github.com/meshswarm/meshswarm/internal/budget"
	"github.com/meshswarm/meshswarm/internal/ipaddr"
	"github.com/meshswarm/meshswarm/netstack/firewall"
)

// handleTCP handles the segments that belong to no connection of the stack. It passes a permitted SYN to the forwarder,
// and returns false to make gVisor answer with a reset.
func (e *egressProxy) handleTCP(id stack.TransportEndpointID, pkt *stack.PacketBuffer) bool {
	flags := header.TCP(pkt.TransportHeader().Slice()).Flags()
	if flags&(header.TCPFlagSyn|header.TCPFlagAck|header.TCPFlagRst) != header.TCPFlagSyn {
		return false
	}
	src, dst := id.Remote, id.Local
	if !e.admit(src.Addr(), dst, "tcp", firewall.Pass{}).allows() {
		return false
	}
	switch e.attempts.admit(id) {
	case noRoom:
		// The SYN is dropped, not refused, so the client's kernel tries again after a second.
		e.run.proxy.metrics.egress.WithLabelValues("tcp", "limit").Inc()
		e.run.proxy.budget.Drop(e.tables().serviceOf(src.Addr()), budget.Attempts, 1)
		return true
	case repeated:
		return true
	}
	if !e.tcp.HandlePacket(id, pkt) {
		e.attempts.release(id)
		return false
	}
	return true
}

// withReset makes ForwarderRequest.Complete refuse the task's connection.
const withReset = true

// forwardTCP runs in a goroutine of its own. It dials the destination before the task's handshake completes, so that a
// task sees a refused connection as refused.
func (e *egressProxy) forwardTCP(r *tcp.ForwarderRequest) {
	id := r.ID()
	if !e.run.add() {
		r.Complete(withReset)
		e.attempts.release(id)
		return
	}
	defer e.run.done()
	src, dst := id.Remote, id.Local
	v := e.admit(src.Addr(), dst, "tcp", firewall.Pass{}) // the rules may have changed since the SYN
	if !v.allows() {
		r.Complete(withReset)
		e.attempts.release(id)
		return
	}
	flow := egressFlow{src.Addr(), dst, v.pass}
	if v.site != nil {
		e.acceptSite(r, flow, v.site)
		return
	}
	claim := e.claimOf(src.Addr(), hostSpliceCost)
	if !e.run.admit(claim) {
		e.run.proxy.metrics.egress.WithLabelValues("tcp", "limit").Inc()
		r.Complete(withReset)
		e.attempts.release(id)
		return
	}
	c, closed, err := e.open(r, claim, dst)
	e.attempts.release(id)
	if err != nil {
		e.countFailure("tcp", claim.Service, dst, err)
		e.run.release(claim)
		return
	}
	e.run.proxy.metrics.egress.WithLabelValues("tcp", "ok").Inc()
	e.splice(flow, c, closed)
}

// countFailure counts a socket of the host that could not be opened. A UDP socket has no destination.
func (e *egressProxy) countFailure(protocol, service string, to netip.AddrPort, err error) {
	result := "failed"
	if errors.Is(err, errNoSourcePort) {
		result = "limit"
		e.run.proxy.budget.LackPort(service, to)
	}

	e.run.proxy.metrics.egress.WithLabelValues(protocol, result).Inc()
}

// claimOf returns the claim for a socket of the host that stands for one of a task.
func (e *egressProxy) claimOf(task netip.Addr, bytes int64) budget.Claim {
	service := e.tables().serviceOf(task)
	return budget.Claim{Service: service, Client: ipaddr.Origin(task), Bytes: bytes, Files: 1, Preferred: true}
}

// open dials the destination, and then accepts the task's connection. closed is that of portShares.dial.
func (e *egressProxy) open(
	r *tcp.ForwarderRequest, claim budget.Claim, dst netip.AddrPort,
) (c *taskConn, closed func(), err error) {
	out, closed, err := e.dial(r.ID(), claim.Service, dst)
	if err != nil {
		// If the destination did not answer, or was not even asked, the task gets no answer either, as behind the
		// kernel's NAT. Its next SYN is a new attempt.
		unanswered := errors.Is(err, context.DeadlineExceeded) || errors.Is(err, syscall.ETIMEDOUT)
		silent := unanswered || errors.Is(err, errNoSourcePort)
		r.Complete(!silent)
		return nil, nil, err
	}
	wq := new(waiter.Queue)
	ep, refused := r.CreateEndpoint(wq)
	r.Complete(refused != nil)
	if refused != nil {
		out.abort()
		closed()
		return nil, nil, fmt.Errorf("accept the task's connection: %s", refused)
	}
	setKeepalive(ep)
	in := newStackConn(e.ip.buffers, wq, ep).withLocalTask()
	return &taskConn{client: out, task: in, claim: claim}, closed, nil
}

// dial connects to the destination of an attempt. If another attempt displaces it, its time has run out early.
func (e *egressProxy) dial(id stack.TransportEndpointID, service string, dst netip.AddrPort) (duplex, func(), error) {
	ctx, cancel := context.WithTimeout(e.run.ctx, egressDialTimeout)
	defer cancel()
	e.attempts.beginDial(id, cancel)
	c, closed, err := e.outside.dial(ctx, service, dst)
	if e.attempts.endDial(id) {
		e.run.proxy.budget.Drop(service, budget.Attempts, 1)
		if err == nil {
			duplexOf(c).abort()
			closed()
		}
		return nil, nil, context.DeadlineExceeded
	}
	if err != nil {
		return nil, nil, err
	}
	return duplexOf(c), closed, nil
}

// track is flows.add for a connection whose list may have changed while it was being opened.
func (e *egressProxy) track(f egressFlow, cut, drain func()) (remove func(), ok bool) {
	remove, ok = e.flows.add(f, cut, drain)
	if ok && !e.judge(f.task, f.to, "tcp", f.pass).allows() {
		remove()
		return nil, false
	}
	return remove, ok
}

// splice joins a task's connection with that to the outside until both have ended, and then calls closed.
func (e *egressProxy) splice(flow egressFlow, c *taskConn, closed func()) {
	remove, ok := e.track(flow, c.cut, c.drain)
	if !ok {
		c.discard(e.run)
		closed()
		return
	}
	gauge := e.run.proxy.metrics.conns.WithLabelValues("egress")
	gauge.Inc()
	c.start(e.run, func() {
		skipTimeWait(c.task)
		gauge.Dec()
		remove()
		closed()
	})
}

// skipTimeWait removes what is left in the stack of a task's connection that has ended in both directions.
//
// If the destination has closed first, the task may use its port again at once. gVisor passes a SYN from an endpoint in
// TIME_WAIT only to a listener, never to a forwarder, so the task would have to repeat it after a second.
func skipTimeWait(task duplex) {
	if c, ok := task.(*stackConn); ok && c.ep.EndpointState() == tcp.StateTimeWait {
		c.ep.Abort()
	}
}
