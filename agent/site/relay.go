package site

import (
	"context"
	"errors"
	"io"
	"maps"
	"net/http"
	"net/http/httptrace"
	"net/textproto"
	"slices"
	"strings"

	"golang.org/x/net/http/httpguts"

	"github.com/meshswarm/meshswarm/internal/tcpconn"
	"github.com/meshswarm/meshswarm/netstack/gate"
)

// proxy passes the request to a task, and the response to the client. If the task's response breaks off, it aborts the
// response to the client, too.
func (e *exchange) proxy() {
	if e.breaksRequestLine() {
		e.page(http.StatusBadRequest)
		return
	}

	g, err := e.passGate(e.site)
	if errors.Is(err, errAsleep) {
		e.standIn()
		return
	}
	if err != nil {
		e.fail(err)
		return
	}
	defer g.Leave()

	ctx := httptrace.WithClientTrace(e.in.Context(), &httptrace.ClientTrace{Got1xxResponse: e.inform})
	if e.body != nil {
		ctx, e.body.cancel = context.WithCancelCause(ctx)
		defer e.body.cancel(nil)
	}
	out, sticky := e.outgoing(ctx), e.affinity()
	resp, task, err := e.site.roundTrip(out, sticky)
	e.informing.Lock()
	e.task = task
	e.informed = true
	e.informing.Unlock()
	if err != nil {
		e.fail(err)
		return
	}
	defer func() {
		if e.bodyUnread() {
			e.body.cancel(nil) // or with HTTP/2, Close would wait for the client to send more
		}
		_ = resp.Body.Close()
	}()
	if sticky != nil {
		e.stick(resp, sticky)
	}
	if resp.ContentLength < 0 || resp.StatusCode == http.StatusSwitchingProtocols {
		task.stream(1)
		defer task.stream(-1)
	}
	if resp.StatusCode == http.StatusSwitchingProtocols {
		if err := e.tunnel(resp, out.Header.Get("Upgrade")); err != nil {
			e.fail(err)
		}
		return
	}
	e.err = e.relay(resp)
	if e.err != nil {
		if !e.in.ProtoAtLeast(1, 1) { // a clean close may mark the end of the body
			tcpconn.Reset(e.conn)
		}
		panic(http.ErrAbortHandler)
	}
}

// breaksRequestLine reports whether a task would read another request line: HTTP/2 can carry spaces in the method and
// in the query.
func (e *exchange) breaksRequestLine() bool {
	if e.in.ProtoMajor == 1 {
		return false
	}
	return !httpguts.ValidHeaderFieldName(e.in.Method) || strings.Contains(e.in.URL.RawQuery, " ")
}

// inform passes on an informational response, such as early hints. HTTP/2 calls it in another goroutine.
func (e *exchange) inform(status int, header textproto.MIMEHeader) error {
	e.informing.Lock()
	defer e.informing.Unlock()
	if !e.informed && e.in.ProtoAtLeast(1, 1) {
		copyEndToEnd(e.Header(), http.Header(header))
		e.WriteHeader(status)
		clear(e.Header())
	}
	return nil
}

// relay sends a task's response to the client. Events, and a body of unknown length, are passed on as they come.
func (e *exchange) relay(resp *http.Response) error {
	h := e.Header()
	copyEndToEnd(h, resp.Header)
	var announced []string
	if len(resp.Trailer) > 0 {
		announced = slices.Sorted(maps.Keys(resp.Trailer))
		h["Trailer"] = []string{strings.Join(announced, ", ")}
	}
	kind := h["Content-Type"]
	isEvents := len(kind) > 0 && strings.HasPrefix(kind[0], "text/event-stream")
	stream := resp.ContentLength < 0 || isEvents
	e.WriteHeader(resp.StatusCode)
	var buffers relayBuffer
	defer buffers.release()
	flush := stream && !hasBuffered(resp.Body) // the header waits only for a piece that has already arrived
	for {
		if flush {
			if err := e.FlushError(); err != nil {
				return err
			}
		}
		buffer := buffers.next(e)
		n, err := resp.Body.Read(buffer)
		if n > 0 {
			if _, err := e.Write(buffer[:n]); err != nil {
				return err
			}
		}
		if err == io.EOF {
			break
		} else if err != nil {
			_ = e.FlushError() // the client gets what there is
			return err
		}
		flush = stream
	}
	if len(resp.Trailer) == 0 {
		return nil
	}
	err := e.FlushError() // or net/http would give a short body a length, and leave out the trailers
	for name, values := range resp.Trailer {
		if !slices.Contains(announced, name) {
			name = http.TrailerPrefix + name
		}
		h[name] = values
	}
	return err
}

// hasBuffered reports whether a body is known to have bytes that a Read returns without waiting.
func hasBuffered(body io.Reader) bool {
	b, ok := body.(interface{ Buffered() int })
	return ok && b.Buffered() > 0
}

// fail answers a request that no task has answered.
func (e *exchange) fail(err error) {
	e.err = err
	switch {
	case e.bodyTooLarge():
		e.refuseBody()
	case e.body != nil && e.body.stalled.Load():
		e.page(http.StatusRequestTimeout)
	case context.Cause(e.in.Context()) == errParked:
		e.page(http.StatusServiceUnavailable)
	case e.in.Context().Err() != nil, errors.Is(err, gate.ErrLeft):
		e.count(statusClientLeft)
		panic(http.ErrAbortHandler) // a client that has closed only its half must not read an empty 200
	case e.body != nil && e.body.broken.Load():
		e.page(http.StatusBadRequest)
	case errors.Is(err, errNoTask):
		e.page(http.StatusServiceUnavailable)
	case errors.Is(err, errTimeout):
		e.page(http.StatusGatewayTimeout)
	default:
		e.page(http.StatusBadGateway)
	}
}

// copyEndToEnd copies the headers that do not belong to one connection (RFC 9110, 7.6.1). The values are shared.
func copyEndToEnd(to, from http.Header) {
	named := from["Connection"]
	for name, values := range from {
		switch name {
		case "Connection", "Keep-Alive", "Proxy-Authenticate", "Proxy-Authorization", "Proxy-Connection", "Te",
			"Trailer", "Transfer-Encoding", "Upgrade":
		default:
			if named == nil || !httpguts.HeaderValuesContainsToken(named, name) {
				to[name] = values
			}
		}
	}
}

// upgradeOf returns the protocol to which a message switches, or "".
func upgradeOf(h http.Header) string {
	if to := h["Upgrade"]; to != nil && httpguts.HeaderValuesContainsToken(h["Connection"], "upgrade") {
		return to[0]
	}
	return ""
}
