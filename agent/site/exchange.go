package site

import (
	"context"
	"errors"
	"net/http"
	"sync"
	"time"

	"github.com/meshswarm/meshswarm/internal/budget"
)

const (
	// statusClientLeft stands in the access log for a request whose client has left before the answer, as with nginx.
	statusClientLeft = 499
	// buffered is how many bytes of a response net/http takes without waiting for the client.
	buffered = 2048
)

// exchange is a request with its response. It is the http.ResponseWriter of every answer.
type exchange struct {
	http.ResponseWriter
	server  *Server
	routes  *routes
	conn    *conn
	trusted bool // the client is a trusted proxy
	in      *http.Request
	body    *body // nil if the request has none
	site    *site // may be nil
	user    string
	granted http.Header // the header of the authentication service's answer, if it admitted the request
	began   time.Time
	claim   budget.Claim // what the request holds

	// informing guards informed, which is set once informational (1xx) responses must no longer be passed on.
	informing sync.Mutex
	informed  bool

	task    *task
	err     error
	status  int
	reason  string // why the status is 500 or more, as in api.SiteCounts, or why the address is refused
	written int64
	// limited is set if a rate limit has refused the request. unlogged keeps it out of the logs.
	limited, unlogged bool
	stoodIn           bool // the node has answered for a passive site
}

// overloaded reports whether the request has failed because this node, or the task's, has no memory for it.
func (e *exchange) overloaded() bool {
	return e.err != nil && (errors.Is(e.err, budget.ErrExhausted) || context.Cause(e.in.Context()) == errParked)
}

// count notes the status, once.
func (e *exchange) count(status int) {
	switch {
	case e.status != 0 || e.site == nil || e.stoodIn:
	case e.limited: // it says nothing about the site's latency or health
		e.site.counters.limited.Add(1)
	default:
		if status >= http.StatusInternalServerError {
			e.noteFailure(status)
		}
		if e.site.Passive {
			e.notePassive(status)
		}
		e.site.counters.add(status, time.Since(e.began))
	}
	e.status = status
}

// WriteHeader implements http.ResponseWriter.
func (e *exchange) WriteHeader(status int) {
	if status >= http.StatusOK {
		e.count(status)
		h := e.Header()
		e.setResponseHeaders(h)
		if _, ok := h["Content-Type"]; !ok {
			h["Content-Type"] = nil // or net/http would guess one
		}
		if e.endsConnection() { // with HTTP/2 this header becomes GOAWAY
			h.Set("Connection", "close")
		}
	}
	e.ResponseWriter.WriteHeader(status)
}

// endsConnection reports whether the client has to disconnect after this response.
func (e *exchange) endsConnection() bool {
	if e.server.retired.Load() || e.conn.leaving() {
		return true
	}
	// With HTTP/1 the rest of a body would precede the next request.
	return e.in.ProtoMajor == 1 && e.bodyUnread()
}

// bodyUnread reports whether the request has a body that has not been read to its end.
func (e *exchange) bodyUnread() bool { return e.body != nil && !e.body.ended.Load() }

// Write implements http.ResponseWriter. A response may take any time, but the client must not stall.
func (e *exchange) Write(b []byte) (int, error) {
	e.written += int64(len(b))
	if e.written > buffered {
		e.server.writing.Add(1)
		defer e.server.writing.Add(-1)
		e.setWriteDeadline(time.Now().Add(e.server.limits.stall))
		defer e.setWriteDeadline(time.Time{})
	}
	return e.ResponseWriter.Write(b)
}

// FlushError is for http.ResponseController.
func (e *exchange) FlushError() error {
	e.server.writing.Add(1)
	defer e.server.writing.Add(-1)
	e.setWriteDeadline(time.Now().Add(e.server.limits.stall))
	defer e.setWriteDeadline(time.Time{})
	return http.NewResponseController(e.ResponseWriter).Flush()
}

// Unwrap is for http.ResponseController.
func (e *exchange) Unwrap() http.ResponseWriter { return e.ResponseWriter }

func (e *exchange) setWriteDeadline(t time.Time) {
	_ = http.NewResponseController(e.ResponseWriter).SetWriteDeadline(t)
}

// finish releases the request's memory and body, and records the request. It runs when the handler returns.
func (e *exchange) finish() {
	e.conn.client.active.Store(time.Now().UnixNano())
	if e.claim.Bytes > 0 {
		e.server.cfg.Budget.Release(e.claim)
	}
	if e.body != nil {
		e.body.release()
	}
	if e.status != http.StatusSwitchingProtocols {
		e.setWriteDeadline(time.Now().Add(e.server.limits.stall)) // for what net/http still has in its buffer
	}
	if e.site == nil || e.unlogged {
		return
	}
	e.record()
	if e.site.Log {
		e.logRequest()
	}
}
