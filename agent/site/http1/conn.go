// Package http1 is the client's side of one connection of HTTP/1.1. Unlike http.Transport it has no goroutine of its
// own while a request has no body, and it never repeats a request. net/http writes the requests and parses the
// responses.
package http1

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"net"
	"net/http"
	"net/http/httptrace"
	"net/textproto"
	"strings"
	"time"
)

const (
	// MaxHeader limits the header of a response in bytes, together with those of the informational ones before it.
	MaxHeader = 1 << 20
	// continuePatience is how long a body waits for "100 Continue". Some servers never send that.
	continuePatience = time.Second
	// sentPatience is how long after a whole response the writer of the request's body may take to report its end.
	sentPatience = 50 * time.Millisecond
)

var (
	errLargeHeader = errors.New("the header of the response is too large")
	errRefused     = errors.New("the server has answered without asking for the body")
)

// Conn carries one request at a time.
type Conn struct {
	conn    net.Conn
	limited io.LimitedReader // of conn
	r       *bufio.Reader    // of limited
	out     sender
	w       *bufio.Writer // of out
	close   func()
	idle    func()
}

// New takes over a connection. idle is called whenever a request and its response have passed completely, and nothing
// else has been read. After any other end of a request the connection is closed.
func New(conn net.Conn, idle func()) *Conn {
	c := &Conn{conn: conn, limited: io.LimitedReader{R: conn}, out: sender{to: conn}, idle: idle}
	c.r, c.w = bufio.NewReader(&c.limited), bufio.NewWriter(&c.out)
	c.close = func() { _ = conn.Close() }
	return c
}

// sender is the sending side of a connection.
type sender struct {
	to     io.Writer
	failed bool
}

// Write implements io.Writer.
func (s *sender) Write(p []byte) (int, error) {
	n, err := s.to.Write(p)
	s.failed = err != nil
	return n, err
}

// ReadFrom implements io.ReaderFrom. With it a bufio.Writer passes on each piece of a body at once.
func (s *sender) ReadFrom(r io.Reader) (int64, error) { return io.Copy(struct{ io.Writer }{s}, r) }

// RoundTrip implements http.RoundTripper. The request's method, target and header must be valid, and its body is not
// closed. The body of a response with status 101 is the connection, a net.Conn that no longer ends with the request's
// context.
func (c *Conn) RoundTrip(req *http.Request) (*http.Response, error) {
	call := &call{conn: c, ctx: req.Context(), unwatch: context.AfterFunc(req.Context(), c.close)}
	if req.Body != nil {
		call.upload = c.startUpload(req)
	} else if err := c.write(req); err != nil {
		return nil, call.fail(fmt.Errorf("send the request: %w", err))
	}
	resp, err := c.readHeader(req, call.upload)
	switch {
	case err != nil:
		return nil, call.fail(fmt.Errorf("read the response: %w", err))
	case resp.StatusCode == http.StatusSwitchingProtocols:
		call.unwatch()
		resp.Body = tunnel{c.conn, c.r}
	case resp.Body == http.NoBody:
		call.end(!resp.Close)
	default:
		call.body, call.keep = resp.Body, !resp.Close
		resp.Body = call
	}
	return resp, nil
}

func (c *Conn) write(req *http.Request) error {
	if req.Body == nil && req.Method == http.MethodGet {
		c.writeGet(req)
	} else if err := req.Write(c.w); err != nil {
		return err
	}
	return c.w.Flush()
}

// writeGet is Request.Write for the commonest request, in a third of the time.
func (c *Conn) writeGet(req *http.Request) {
	line := func(parts ...string) {
		for _, part := range parts {
			if strings.IndexByte(part, '\n') >= 0 || strings.IndexByte(part, '\r') >= 0 {
				return
			}
		}
		for _, part := range parts {
			_, _ = c.w.WriteString(part) // Flush has the error
		}
		_, _ = c.w.WriteString("\r\n")
	}
	line("GET ", req.URL.RequestURI(), " HTTP/1.1")
	line("Host: ", cmp.Or(req.Host, req.URL.Host))
	for name, values := range req.Header {
		if name == "Host" || name == "Content-Length" {
			continue
		}
		for _, value := range values {
			isSuppressed := name == "User-Agent" && value == ""
			if !isSuppressed {
				line(name, ": ", value)
			}
		}
	}
	line()
}

// readHeader returns the final response. Informational ones go to the request's httptrace.ClientTrace.
func (c *Conn) readHeader(req *http.Request, up *upload) (*http.Response, error) {
	c.limited.N = MaxHeader
	defer up.decide(false)
	for {
		resp, err := http.ReadResponse(c.r, req)
		switch {
		case err != nil && c.limited.N <= 0:
			return nil, errLargeHeader
		case err != nil:
			return nil, err
		case resp.StatusCode < http.StatusContinue:
			return nil, fmt.Errorf("%d is no status", resp.StatusCode)
		case resp.StatusCode >= http.StatusOK || resp.StatusCode == http.StatusSwitchingProtocols:
			c.limited.N = math.MaxInt64
			return resp, nil
		case resp.StatusCode == http.StatusContinue:
			up.decide(true)
		default:
			if trace := httptrace.ContextClientTrace(req.Context()); trace != nil && trace.Got1xxResponse != nil {
				if err := trace.Got1xxResponse(resp.StatusCode, textproto.MIMEHeader(resp.Header)); err != nil {
					return nil, err
				}
			}
		}
	}
}

// tunnel is a connection after its change to another protocol.
type tunnel struct {
	net.Conn
	r *bufio.Reader // may have read beyond the response
}

// Read implements net.Conn.
func (t tunnel) Read(p []byte) (int, error) { return t.r.Read(p) }

// NetConn returns the connection that was given to New.
func (t tunnel) NetConn() net.Conn { return t.Conn }

// CloseWrite ends the stream towards the server, if the connection can do that.
func (t tunnel) CloseWrite() error {
	if half, ok := t.Conn.(interface{ CloseWrite() error }); ok {
		return half.CloseWrite()
	}
	return errors.ErrUnsupported
}

// call is a request in progress, and the body of its response.
type call struct {
	conn        *Conn
	ctx         context.Context
	unwatch     func() bool
	upload      *upload // nil without a body
	body        io.Reader
	keep, ended bool
}

// Read implements io.Reader.
func (c *call) Read(p []byte) (int, error) {
	if c.ended {
		return 0, io.EOF
	}
	n, err := c.body.Read(p)
	if err == io.EOF {
		c.end(c.keep)
	}
	return n, err
}

// Buffered returns how many bytes have arrived that Read has not looked at.
func (c *call) Buffered() int { return c.conn.r.Buffered() }

// Close implements io.Closer. It does not read the rest of the response.
func (c *call) Close() error {
	if !c.ended {
		c.end(false)
	}
	return nil
}

func (c *call) end(keep bool) {
	c.ended = true
	stillOpen := c.unwatch() // otherwise the request's context has ended, which closes the connection
	reusable := stillOpen && keep && c.conn.r.Buffered() == 0
	if reusable && c.upload.complete() {
		c.conn.idle()
	} else {
		c.conn.close()
	}
}

func (c *call) fail(err error) error {
	c.end(false)
	if cause := context.Cause(c.ctx); cause != nil {
		return cause
	}
	return err
}

// upload writes a request with a body while its response is read: a server may answer before it has all of it.
type upload struct {
	body io.Reader
	// wanted receives the server's decision if the request expects "100 Continue". waits is set until the body may be
	// sent; only the writing goroutine uses it.
	wanted chan bool
	waits  bool
	sent   chan error
}

func (c *Conn) startUpload(req *http.Request) *upload {
	up := &upload{body: req.Body, sent: make(chan error, 1)}
	out := *req
	out.Body = io.NopCloser(up)
	if req.Header["Expect"] != nil {
		up.wanted = make(chan bool, 1)
		up.waits = true
	}
	go func() {
		err := c.write(&out)
		// A server that has stopped reading may have answered. Any other would wait for the rest of the body.
		if err != nil && !up.waits && !c.out.failed {
			c.close()
		}
		up.sent <- err
	}()
	return up
}

// Read implements io.Reader.
func (u *upload) Read(p []byte) (int, error) {
	if u.waits {
		select {
		case wanted := <-u.wanted:
			if !wanted {
				return 0, errRefused
			}
		case <-time.After(continuePatience):
		}
		u.waits = false
	}
	return u.body.Read(p)
}

// decide tells a body that waits whether the server wants it. The first decision counts.
func (u *upload) decide(wanted bool) {
	if u != nil {
		select {
		case u.wanted <- wanted:
		default:
		}
	}
}

// complete reports whether all of the request was sent.
func (u *upload) complete() bool {
	if u == nil {
		return true
	}
	select {
	case err := <-u.sent:
		return err == nil
	case <-time.After(sentPatience):
		return false
	}
}
