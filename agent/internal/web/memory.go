package web

import (
	"context"
	"net/http"
	"net/netip"

	"github.com/meshswarm/meshswarm/internal/lib/budget"
)

// What clients take of the node's budget, in bytes.
const (
	// connCost is for the goroutines and buffers of net/http and TLS.
	connCost = 40 << 10
	// passedCost is in addition for a stream that this node passes on to another.
	passedCost = budget.StackConn + 2*copyBuffer
	// requestCost is for a request's goroutine, the buffer of its response, and its connection to a task.
	requestCost = 16<<10 + copyBuffer + budget.StackConn
	// copyBuffer is in addition for a request's body, and for each direction of a WebSocket.
	copyBuffer = 32 << 10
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

// take reserves n bytes of the memory budget for a new connection or request, and reports whether it could. To make
// room, it closes idle connections of clients that have more connections. A trusted proxy stands for many clients, so
// the limit for a single client does not apply to it.
func (s *Server) take(from netip.Addr, n int64) bool {
	try := s.cfg.Budget.Admit
	if s.routes.Load().trusts(from) {
		try = s.cfg.Budget.Extend
	}
	for evicted := 0; !try(from, n); evicted++ {
		if evicted == maxEvictions || !s.clients.evictFor(from) {
			return false
		}
	}
	return true
}

// reserve takes the request's memory, and reports whether it has got it. finish gives it back.
func (e *exchange) reserve() bool {
	cost := int64(requestCost + len(e.in.RequestURI))
	for name, values := range e.in.Header {
		for _, value := range values {
			cost += int64(len(name) + len(value))
		}
	}
	if e.body != nil {
		cost += copyBuffer
	}
	if e.in.Header["Upgrade"] != nil {
		cost += 2 * copyBuffer
	}
	payer := e.clientAddr()
	if !e.server.take(payer, cost) {
		return false
	}
	e.payer, e.reserved = payer, cost
	return true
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
