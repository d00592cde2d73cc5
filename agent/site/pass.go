package site

import (
	"bytes"
	"crypto/tls"
	"encoding/binary"
	"errors"
	"io"
	"net"

	"github.com/meshswarm/meshswarm/internal/budget"
)

// A TLS record has a header, whose last two bytes are the length of the rest (RFC 8446, 5.1).
const recordHeader, maxRecord = 5, 16 << 10

// passedClient is a client whose stream this node passes on to one with keys. The node sees no requests, so the stream
// counts for the service of the host that its ClientHello names.
type passedClient struct {
	*conn
	server *Server
	hello  []byte // as much of the first record as has arrived
	named  bool
}

// passOn reports whether the node has no keys, and has passed the stream on until it ended.
func (s *Server) passOn(c *conn) bool {
	return s.cfg.Keys.PassOn(&passedClient{conn: c, server: s}, func(to io.Writer, from net.Conn) error {
		buffer := tunnelBuffer{from: from, memory: s.cfg.Budget}
		defer buffer.release()
		return buffer.copyTo(to)
	})
}

// Read implements net.Conn. It fails if the budget has no room for the stream's service.
func (c *passedClient) Read(p []byte) (int, error) {
	n, err := c.conn.Read(p)
	if c.named {
		return n, err
	}
	c.hello = append(c.hello, p[:n]...)
	if !hasFirstRecord(c.hello) {
		return n, err
	}
	site := c.server.routes.Load().anySiteOf(serverName(c.hello))
	c.hello, c.named = nil, true
	if !c.server.admitPassed(c.conn, site) {
		return 0, budget.ErrExhausted
	}
	return n, err
}

// FromTask lets Keys.PassOn tell the other node that the client is a task.
func (c *passedClient) FromTask() bool { return c.fromTask }

// hasFirstRecord reports whether the beginning of a stream has its whole first record, or can be no ClientHello.
func hasFirstRecord(b []byte) bool {
	if len(b) < recordHeader {
		return false
	}
	length := int(binary.BigEndian.Uint16(b[recordHeader-2:]))
	return length > maxRecord || len(b) >= recordHeader+length
}

// admitPassed adds the cost of passing a stream on to its connection's claim, if the site's service has room for it.
// site may be nil.
func (s *Server) admitPassed(c *conn, site *site) bool {
	more := s.claimOf(site.serviceID(), c.addr, passedCost)
	if !s.take(more) {
		return false
	}
	defer s.cfg.Budget.Release(more)
	c.serve(site)
	c.changeClaim(func(claim *budget.Claim) { claim.Bytes += passedCost })
	return true
}

// serverName returns the host that a ClientHello in one record names, or "".
func serverName(record []byte) (name string) {
	config := &tls.Config{GetConfigForClient: func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
		name, _ = splitHost(hello.ServerName)
		return nil, errors.ErrUnsupported
	}}
	_ = tls.Server(playback{from: bytes.NewReader(record)}, config).Handshake()
	return name
}

// playback is a connection that only plays back some bytes.
type playback struct {
	net.Conn
	from io.Reader
}

// Read implements net.Conn.
func (r playback) Read(p []byte) (int, error) { return r.from.Read(p) }

// Write implements net.Conn.
func (playback) Write(p []byte) (int, error) { return len(p), nil }
