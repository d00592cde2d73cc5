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

	"github.com/meshswarm/meshswarm/internal/firewall"
	"github.com/meshswarm/meshswarm/internal/lib/budget"
	"github.com/meshswarm/meshswarm/internal/lib/ipv6only"
)

// handleTCP handles the segments that belong to no connection of the stack. It passes a permitted SYN to the forwarder,
// and returns false to make gVisor answer with a reset.
func (e *egress) handleTCP(id stack.TransportEndpointID, pkt *stack.PacketBuffer) bool {
	flags := header.TCP(pkt.TransportHeader().Slice()).Flags()
	if flags&(header.TCPFlagSyn|header.TCPFlagAck|header.TCPFlagRst) != header.TCPFlagSyn {
		return false
	}
	src, dst := idAddrs(id)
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
func (e *egress) forwardTCP(r *tcp.ForwarderRequest) {
	id := r.ID()
	if !e.run.add() {
		r.Complete(withReset)
		e.attempts.release(id)
		return
	}
	defer e.run.done()
	src, dst := idAddrs(id)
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
	in, out, err := e.open(r, dst)
	e.attempts.release(id)
	if err != nil {
		e.run.proxy.metrics.egress.WithLabelValues("tcp", "failed").Inc()
		e.run.release(claim)
		return
	}
	e.run.proxy.metrics.egress.WithLabelValues("tcp", "ok").Inc()
	e.splice(flow, &taskConn{client: out, task: in, claim: claim})
}

// claimOf returns the claim for a socket of the host that stands for one of a task.
func (e *egress) claimOf(task netip.Addr, bytes int64) budget.Claim {
	service := e.tables().serviceOf(task)
	return budget.Claim{Service: service, Client: ipv6only.Origin(task), Bytes: bytes, Files: 1, Preferred: true}
}

// open dials the destination, and then accepts the task's connection.
func (e *egress) open(r *tcp.ForwarderRequest, dst netip.AddrPort) (in, out duplex, err error) {
	out, err = e.dial(r.ID(), dst)
	if err != nil {
		// If the destination did not answer, the task gets no answer either. Its next SYN is a new attempt.
		silent := errors.Is(err, context.DeadlineExceeded) || errors.Is(err, syscall.ETIMEDOUT)
		r.Complete(!silent)
		return nil, nil, err
	}
	wq := new(waiter.Queue)
	ep, refused := r.CreateEndpoint(wq)
	r.Complete(refused != nil)
	if refused != nil {
		out.abort()
		return nil, nil, fmt.Errorf("accept the task's connection: %s", refused)
	}
	setKeepalive(ep)
	return newStackConn(e.ip.buffers, wq, ep).withLocalTask(), out, nil
}

// dial connects to the destination of an attempt. If another attempt displaces it, its time has run out early.
func (e *egress) dial(id stack.TransportEndpointID, dst netip.AddrPort) (duplex, error) {
	ctx, cancel := context.WithTimeout(e.run.ctx, egressDialTimeout)
	defer cancel()
	e.attempts.beginDial(id, cancel)
	c, err := e.outside.DialContext(ctx, "tcp", dst)
	if e.attempts.endDial(id) {
		task, _ := idAddrs(id)
		e.run.proxy.budget.Drop(e.tables().serviceOf(task.Addr()), budget.Attempts, 1)
		if err == nil {
			duplexOf(c).abort()
		}
		return nil, context.DeadlineExceeded
	}
	if err != nil {
		return nil, err
	}
	return duplexOf(c), nil
}

// track is flows.add for a connection whose list may have changed while it was being opened.
func (e *egress) track(f egressFlow, cut, drain func()) (remove func(), ok bool) {
	remove, ok = e.flows.add(f, cut, drain)
	if ok && !e.judge(f.task, f.to, "tcp", f.pass).allows() {
		remove()
		return nil, false
	}
	return remove, ok
}

// splice joins a task's connection with that to the outside until both have ended.
func (e *egress) splice(flow egressFlow, c *taskConn) {
	remove, ok := e.track(flow, c.cut, c.drain)
	if !ok {
		c.discard(e.run)
		return
	}
	gauge := e.run.proxy.metrics.conns.WithLabelValues("egress")
	gauge.Inc()
	c.start(e.run, func() {
		skipTimeWait(c.task)
		gauge.Dec()
		remove()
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
