package site

import (
	"context"
	"net/http"
	"net/netip"

	"github.com/meshswarm/meshswarm/internal/budget"
)

// What clients take of the node's budget, in bytes.
const (
	// connCost is for the goroutines and buffers of net/http and TLS.
	connCost = 40 << 10
	// passedCost is in addition for a stream that this node passes on to another.
	passedCost = stackCost
	// stackCost is for a connection of the node's stack, or a kernel socket in its place, that may be filled to read.
	stackCost = budget.StackConn + budget.FirstReceiveBuffer
	// requestCost is for a request's goroutine, the buffer of its response, and its connection to a task.
	requestCost = 16<<10 + copyBuffer + stackCost
	// bodyCost is in addition for a request's body.
	bodyCost   = copyBuffer + budget.FirstSendBuffer
	copyBuffer = 32 << 10
	// tunnelCost replaces requestCost once a request has become a WebSocket, which is mostly idle.
	tunnelCost = 24<<10 + budget.StackConn
	// compressorCost is for a gzip.Writer.
	compressorCost = 1 << 20
)

// How much of a response a task may send ahead over HTTP/2, in bytes. net/http cannot change the window of an open
// connection, so each size has its own connections.
const (
	wideWindow   = 4 << 20
	narrowWindow = 64 << 10
	// maxNearWide is how many requests to a task that is near have a wide window at once.
	maxNearWide = 4
)

// retryAfter is the number of seconds after which a refused client should try again.
const retryAfter = "5"

// maxEvictions is how many idle connections are closed for one new connection or request.
const maxEvictions = 8

// claimOf returns the claim of a client. A trusted proxy stands for many clients, so it gets more than one.
func (s *Server) claimOf(service string, from netip.Addr, bytes int64) budget.Claim {
	return budget.Claim{Service: service, Client: from, Bytes: bytes, Preferred: s.routes.Load().trusts(from)}
}

// take reports whether the budget admits a new connection or request. It closes idle connections to make room.
func (s *Server) take(claim budget.Claim) bool {
	for range maxEvictions {
		lack := s.cfg.Budget.Lack(claim)
		if lack == "" || !s.clients.evictFor(claim, lack) {
			break
		}
	}
	return s.cfg.Budget.Admit(claim)
}

// reserve takes the request's memory, and reports whether it has got it. finish gives it back.
func (e *exchange) reserve() bool {
	cost := e.transferCost() + int64(len(e.in.RequestURI))
	for name, values := range e.in.Header {
		for _, value := range values {
			cost += int64(len(name) + len(value))
		}
	}
	if e.body != nil {
		cost += bodyCost
	}
	claim := e.server.claimOf(e.site.serviceID(), e.clientAddr(), cost)
	if !e.gateOf(e.site).Displace(e.server.cfg.Budget, claim) && !e.server.take(claim) {
		return false
	}
	e.claim = claim
	e.conn.serve(e.site)
	return true
}

// transferCost returns requestCost, and the buffers of the client's connection if the kernel does not have them.
func (e *exchange) transferCost() int64 {
	if e.conn.inStack && e.in.ProtoMajor == 1 { // the streams of HTTP/2 share them
		return requestCost + budget.FirstSendBuffer
	}
	return requestCost
}

// becomeTunnel gives back the memory that a request no longer needs after it has switched protocols.
func (e *exchange) becomeTunnel() {
	request := e.claim
	e.claim.Bytes -= e.transferCost() - tunnelCost
	e.server.cfg.Budget.Replace(request, e.claim)
}

// refuse answers a request for which there is no memory.
func (e *exchange) refuse() {
	e.err = budget.ErrExhausted
	e.page(http.StatusServiceUnavailable)
}

// takeWideWindow reports whether an HTTP/2 request may use a wide window, and reserves its memory until ctx ends. A
// slow client would fill the whole window. For a nearby task a narrow window is only somewhat slower, so only
// maxNearWide of its requests get a wide window.
func (t *task) takeWideWindow(ctx context.Context) bool {
	wide := t.wide.Add(1)
	wanted := wide <= maxNearWide || t.isFar()
	if !wanted || t.cfg.Budget.Grow(0, wideWindow, wideWindow) == 0 {
		t.wide.Add(-1)
		return false
	}
	context.AfterFunc(ctx, func() {
		t.wide.Add(-1)
		t.cfg.Budget.Shrink(wideWindow)
	})
	return true
}

// isFar reports whether the task is on another node with a long round trip.
func (t *task) isFar() bool { return t.node.IsValid() && t.cfg.Distance(t.node) >= budget.NearRTT }
