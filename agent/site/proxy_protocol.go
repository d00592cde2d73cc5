package site

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"sync/atomic"
	"time"

	"github.com/pires/go-proxyproto"
	"golang.org/x/time/rate"

	"github.com/meshswarm/meshswarm/state/reason"
)

// proxyBuffer is more than a header of version 1, which has to arrive in one read.
const proxyBuffer = 256

// enter admits a client of a web port, or closes it and returns nil. A load balancer in ProxyProtocolFrom must begin
// with a header of the PROXY protocol, and a trusted proxy may. From then on the connection counts in every respect as
// one from the address in that header.
func (s *Server) enter(nc net.Conn) *conn {
	c := s.admit(nc)
	if c == nil {
		return nil
	}
	rs := s.routes.Load()
	required := anyContains(rs.settings.ProxyProtocolFrom, c.addr)
	if !required && !rs.trusts(c.addr) {
		c.first = func(b []byte) {
			if bytes.HasPrefix(b, []byte("PROXY ")) || bytes.HasPrefix(b, proxyproto.SIGV2) {
				s.untrustedLog.Do(func() {
					s.cfg.Logger.Warn("a client sends the PROXY protocol, but is not allowed to: if it is your load "+
						"balancer, add it to `meshswarm swarm update --web-proxy-protocol-from`", "addr", c.addr)
				})
			}
		}
		return c
	}
	_ = nc.SetReadDeadline(time.Now().Add(s.limits.header))
	stream, err := readProxyHeader(nc)
	if err != nil {
		if !errors.Is(err, errNothingSent) {
			s.brokenLog.Do(func() {
				s.cfg.Logger.Warn("a load balancer sends a broken header of the PROXY protocol", "addr", c.addr,
					"err", reason.Clip(err.Error(), 256))
			})
		}
		c.drop()
		return nil
	}
	if required && !stream.announced {
		rs.headerless.note(c.addr, s.cfg.Logger)
		c.drop()
		return nil
	}
	_ = nc.SetReadDeadline(time.Time{})
	s.clients.remove(c)
	return s.admit(stream)
}

// headerlessMemory is how long a refusal is reported, and how often one is logged.
const headerlessMemory = time.Minute

// headerless records the load balancers that are refused because they have sent no header of the PROXY protocol.
type headerless struct {
	log  rate.Sometimes
	last atomic.Pointer[refusedBalancer]
}

type refusedBalancer struct {
	addr netip.Addr
	at   time.Time
}

func newHeaderless() *headerless { return &headerless{log: rate.Sometimes{Interval: headerlessMemory}} }

func (h *headerless) note(addr netip.Addr, logger *slog.Logger) {
	h.last.Store(&refusedBalancer{addr, time.Now()})
	h.log.Do(func() {
		logger.Warn("a load balancer is refused, because it does not send the PROXY protocol: turn that on there, "+
			"also for health checks, or remove it from `meshswarm swarm update --web-proxy-protocol-from`",
			"addr", addr)
	})
}

// RefusedBalancer returns the address of a load balancer that has connected without the required header of the PROXY
// protocol in the last minute, or "".
func (s *Server) RefusedBalancer() string {
	rs := s.routes.Load()
	if rs.headerless == nil {
		return ""
	}
	last := rs.headerless.last.Load()
	if last == nil || time.Since(last.at) > headerlessMemory || !anyContains(rs.settings.ProxyProtocolFrom, last.addr) {
		return ""
	}
	return last.addr.String()
}

// errNothingSent is how the TCP checks of load balancers end.
var errNothingSent = errors.New("the proxy has sent nothing")

// readProxyHeader returns what follows the header, if there is one. With LOCAL the proxy itself is the client.
func readProxyHeader(nc net.Conn) (*proxied, error) {
	r := bufio.NewReaderSize(nc, proxyBuffer)
	stream := &proxied{Conn: nc, client: nc.RemoteAddr()}
	if _, err := r.Peek(1); err != nil {
		return nil, errNothingSent
	}
	h, err := proxyproto.Read(r)
	stream.announced = err == nil
	switch {
	case errors.Is(err, proxyproto.ErrNoProxyProtocol):
	case err != nil:
		return nil, fmt.Errorf("read the header: %w", err)
	case !h.Command.IsLocal():
		client, _, ok := h.TCPAddrs()
		if !ok {
			return nil, errors.New("its client has no TCP address")
		}
		stream.client = client
	}
	stream.unread, _ = r.Peek(r.Buffered())
	return stream, nil
}

// proxied is the connection of a proxy, after its header.
type proxied struct {
	net.Conn
	client net.Addr
	unread []byte
	// announced is set if there was a header.
	announced bool
}

// Read implements net.Conn.
func (c *proxied) Read(p []byte) (int, error) {
	if len(c.unread) == 0 {
		return c.Conn.Read(p)
	}
	n := copy(p, c.unread)
	c.unread = c.unread[n:]
	return n, nil
}

// RemoteAddr implements net.Conn.
func (c *proxied) RemoteAddr() net.Addr { return c.client }

// FromTask is for isFromTask. A task that sends a header speaks for another client.
func (c *proxied) FromTask() bool { return !c.announced && isFromTask(c.Conn) }

// NetConn is for tcpconn.Innermost.
func (c *proxied) NetConn() net.Conn { return c.Conn }

// CloseWrite ends the stream towards the client.
func (c *proxied) CloseWrite() error { return closeWrite(c.Conn) }
