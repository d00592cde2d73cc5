package dns

import (
	"bytes"
	"context"
	"errors"
	"io"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"sync"
	"time"

	"github.com/miekg/dns"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/meshswarm/meshswarm/internal/ctxtime"
)

// Port is the port of name servers.
const Port = 53

const (
	// maxQuery is the largest query that is accepted in a datagram.
	maxQuery = 4096
	// minReply and maxReply clamp the size of datagrams that a client announces.
	minReply = dns.MinMsgSize
	maxReply = 4096
	// maxConns bounds the TCP connections of one server, maxConnQueries the queries on each.
	maxConns       = 64
	maxConnQueries = 512
	// connIdle is how long a TCP client may take to send a whole query, and to read a reply (RFC 7766 section 6.2.3:
	// seconds).
	connIdle = 10 * time.Second
	// acceptPause is the wait after an error of a socket, such as an accept without a free descriptor.
	acceptPause = 100 * time.Millisecond
)

// View is what the clients of a server may see. Its methods are called for each query and return the current state.
type View interface {
	// Names returns the names that the server answers itself.
	Names() Names
	// Overlay reports whether p lies inside an overlay subnet, of any network, or inside the mesh.
	Overlay(p netip.Prefix) bool
	// Upstream returns the name servers for all other names.
	Upstream() Upstream
	// Isolated reports whether no upstream name server may see the clients' queries.
	Isolated() bool
}

// Limit bounds the queries of a client that are being forwarded, or wait for that. A successful Acquire is followed by
// Release.
type Limit interface {
	Acquire(client netip.Addr) bool
	Release(client netip.Addr)
}

// Sites has the hosts of the swarm's sites.
type Sites interface {
	// Site returns the address at which the clients reach a host, or zero. name is in lower case, without a last dot.
	Site(name string) netip.Addr
}

// Config is what a Server needs. All fields are required, except that Sites, and UDP or TCP, may be nil.
type Config struct {
	View      View
	Sites     Sites
	Forwarder *Forwarder
	Limit     Limit
	// Queries counts queries by result: local, forwarded, withheld, busy, failed.
	Queries *prometheus.CounterVec
	Logger  *slog.Logger
	// UDP and TCP are the sockets to serve. The server owns them.
	UDP net.PacketConn
	TCP net.Listener
}

// A Server answers the DNS queries of one task at its 127.0.0.11, or of one network's tasks at the gateway address.
type Server struct {
	cfg    Config
	cancel context.CancelFunc
	done   sync.WaitGroup
	slots  chan struct{} // one for each query that is being forwarded

	mu     sync.Mutex
	closed bool
	open   map[io.Closer]struct{} // sockets and connections
}

// Serve starts a server. It runs until Close.
func Serve(cfg Config) *Server {
	ctx, cancel := context.WithCancel(context.Background())
	s := &Server{cfg: cfg, cancel: cancel, open: make(map[io.Closer]struct{})}
	s.slots = make(chan struct{}, maxServerForwards)
	if cfg.UDP != nil && s.track(cfg.UDP) {
		s.done.Go(func() { s.serveUDP(ctx, cfg.UDP) })
	}
	if cfg.TCP != nil && s.track(cfg.TCP) {
		s.done.Go(func() { s.serveTCP(ctx, cfg.TCP) })
	}
	return s
}

// Close ends the server and its connections, and waits for its goroutines.
func (s *Server) Close() error {
	s.cancel()
	s.mu.Lock()
	s.closed = true
	for c := range s.open {
		_ = c.Close()
	}
	s.mu.Unlock()
	s.done.Wait()
	return nil
}

// Shutdown leaves new queries and connections to another server that has the same sockets, and returns when those in
// progress are answered, or the server is closed.
func (s *Server) Shutdown() {
	if s.cfg.UDP != nil {
		_ = s.cfg.UDP.SetReadDeadline(time.Unix(1, 0))
	}
	if s.cfg.TCP != nil {
		_ = s.cfg.TCP.Close()
	}
	s.done.Wait()
}

// track makes Close close c. If the server is closed already, track closes c and returns false.
func (s *Server) track(c io.Closer) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		_ = c.Close()
		return false
	}
	s.open[c] = struct{}{}
	return true
}

// finish closes c, which was tracked.
func (s *Server) finish(c io.Closer) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.open, c)
	_ = c.Close()
}

func (s *Server) count(result string) { s.cfg.Queries.WithLabelValues(result).Inc() }

func (s *Server) serveUDP(ctx context.Context, pc net.PacketConn) {
	if c, ok := pc.(*net.UDPConn); ok {
		s.serveSocket(ctx, c)
		return
	}
	buf := make([]byte, maxQuery)
	for {
		n, from, err := pc.ReadFrom(buf)
		if err != nil {
			if !pauseForRetry(ctx, err) {
				return
			}
			continue
		}
		s.writeUDP(pc, from, s.respond(ctx, pc, buf[:n], func() net.Addr { return from }))
	}
}

// pauseForRetry waits a little after an error of a socket. It returns false if the socket or ctx has ended.
func pauseForRetry(ctx context.Context, err error) bool {
	if ctx.Err() != nil || errors.Is(err, net.ErrClosed) || errors.Is(err, os.ErrDeadlineExceeded) {
		return false
	}
	return ctxtime.Sleep(ctx, acceptPause) == nil
}

// respond returns the reply to a datagram. It returns nil for a datagram that gets none, and for a query that has to be
// forwarded: the reply to that is written to pc later. Neither raw nor from is used after respond has returned.
func (s *Server) respond(ctx context.Context, pc net.PacketConn, raw []byte, from func() net.Addr) []byte {
	req, reply := s.resolve(raw)
	if req == nil {
		return nil
	}
	if reply != nil {
		return s.pack(req, reply, udpLimit(req))
	}
	to := from()
	client := clientOf(to)
	if reply := s.refuse(client, req); reply != nil {
		return s.pack(req, reply, udpLimit(req))
	}
	if !s.cfg.Limit.Acquire(client) {
		s.count("busy")
		return s.pack(req, failure(req, dns.RcodeServerFailure), udpLimit(req))
	}
	raw = bytes.Clone(raw)
	s.done.Go(func() {
		defer s.cfg.Limit.Release(client)
		s.writeUDP(pc, to, s.learn(client, req, s.forward(ctx, raw, req, udpLimit(req))))
	})
	return nil
}

func (s *Server) writeUDP(pc net.PacketConn, to net.Addr, msg []byte) {
	if msg != nil {
		_, _ = pc.WriteTo(msg, to) // fails if the client is gone
	}
}

func (s *Server) serveTCP(ctx context.Context, ln net.Listener) {
	defer s.finish(ln)
	slots := make(chan struct{}, maxConns)
	for {
		c, err := ln.Accept()
		if err != nil {
			if !pauseForRetry(ctx, err) {
				return
			}
			continue
		}
		select {
		case slots <- struct{}{}:
		default:
			_ = c.Close()
			continue
		}
		if !s.track(c) {
			return
		}
		s.done.Go(func() {
			defer func() { <-slots }()
			defer s.finish(c)
			s.serveConn(ctx, c)
		})
	}
}

func (s *Server) serveConn(ctx context.Context, c net.Conn) {
	client := clientOf(c.RemoteAddr())
	for range maxConnQueries {
		_ = c.SetDeadline(time.Now().Add(connIdle))
		raw, err := readFrame(c)
		if err != nil {
			return
		}
		req, reply := s.resolve(raw)
		if req != nil && reply == nil {
			reply = s.refuse(client, req)
		}
		var msg []byte
		switch {
		case req == nil:
			return
		case reply != nil:
			msg = s.pack(req, reply, dns.MaxMsgSize)
		case s.cfg.Limit.Acquire(client):
			msg = s.learn(client, req, s.forward(ctx, raw, req, dns.MaxMsgSize))
			s.cfg.Limit.Release(client)
		default:
			s.count("busy")
			msg = s.pack(req, failure(req, dns.RcodeServerFailure), dns.MaxMsgSize)
		}
		_ = c.SetDeadline(time.Now().Add(connIdle))
		if msg == nil || writeFrame(c, msg) != nil {
			return
		}
	}
}

// resolve parses a message and answers it if it can. A nil req means that the message is no query and gets no reply. A
// nil reply means that the query has to be forwarded.
func (s *Server) resolve(raw []byte) (req, reply *dns.Msg) {
	if len(raw) < headerLen || raw[2]&flagQR != 0 {
		return nil, nil
	}
	req = new(dns.Msg)
	if err := req.Unpack(raw); err != nil {
		req = &dns.Msg{Id: uint16(raw[0])<<8 | uint16(raw[1]), Opcode: int(raw[2]>>3) & 0xf}
		return req, failure(req, dns.RcodeFormatError)
	}
	if reply := unsupported(req); reply != nil {
		return req, reply
	}
	names := s.cfg.View.Names()
	if reply, ok := names.answer(req); ok {
		s.count("local")
		return req, reply
	}
	name := canonicalName(req.Question[0].Name)
	if s.cfg.View.Isolated() || s.isOverlayReverse(name) || names.internal(name) {
		// Queries about the swarm's own addresses and names must not leak to upstream name servers, and a task that has
		// only internal networks must not reach any (CVE-2024-29018). The reply is NXDOMAIN in all these cases, not
		// REFUSED: this server is the authority for what exists here, and resolvers of C libraries take REFUSED for a
		// broken server. musl then gives up, instead of trying the next search domain or the plain name.
		s.count("withheld")
		return req, failure(req, dns.RcodeNameError)
	}
	return req, nil
}

// isOverlayReverse reports whether name is the reverse name of addresses in an overlay subnet or in the mesh.
func (s *Server) isOverlayReverse(name string) bool {
	p, isReverse := reversePrefix(name)
	return isReverse && s.cfg.View.Overlay(p)
}

// unsupported returns the error reply to a query that this server never answers, or nil.
func unsupported(req *dns.Msg) *dns.Msg {
	switch opt := req.IsEdns0(); {
	case req.Opcode != dns.OpcodeQuery:
		return failure(req, dns.RcodeNotImplemented)
	case len(req.Question) != 1:
		return failure(req, dns.RcodeFormatError)
	case opt != nil && opt.Version() != 0:
		return failure(req, dns.RcodeBadVers)
	case req.Question[0].Qclass != dns.ClassINET:
		return failure(req, dns.RcodeRefused)
	case req.Question[0].Qtype == dns.TypeAXFR, req.Question[0].Qtype == dns.TypeIXFR:
		return failure(req, dns.RcodeRefused)
	}
	return nil
}

// forward forwards a query and returns the client's reply, of at most limit bytes.
func (s *Server) forward(ctx context.Context, raw []byte, req *dns.Msg, limit int) []byte {
	select {
	case s.slots <- struct{}{}:
		defer func() { <-s.slots }()
	case <-ctx.Done():
		return nil
	case <-time.After(forwardTimeout):
		s.count("busy")
		return s.pack(req, failure(req, dns.RcodeServerFailure), limit)
	}
	answer, err := s.cfg.Forwarder.forward(ctx, s.cfg.View.Upstream(), raw, req)
	if reply := s.answerSite(req, answer); reply != nil {
		s.count("local")
		return s.pack(req, reply, limit)
	}
	if err != nil {
		s.count("failed")
		s.cfg.Logger.Debug("no upstream name server answered a DNS query", "err", err)
		return s.pack(req, failure(req, dns.RcodeServerFailure), limit)
	}
	s.count("forwarded")
	if reply := s.withholdIPv4(ctx, req, answer); reply != nil {
		return s.pack(req, reply, limit)
	}
	if len(answer) <= limit {
		return answer
	}
	reply := new(dns.Msg)
	if err := reply.Unpack(answer); err != nil {
		reply = newReply(req)
		reply.Truncated = true
	}
	return s.pack(nil, reply, limit)
}

// pack encodes a reply. One that is longer than limit is truncated and has the TC bit set. If req is given and uses
// EDNS, so does the reply (RFC 6891 section 6.1.1).
func (s *Server) pack(req, reply *dns.Msg, limit int) []byte {
	if req != nil && req.IsEdns0() != nil {
		reply.SetEdns0(maxQuery, false)
	}
	reply.Compress = true
	reply.Truncate(limit)
	msg, err := reply.Pack()
	if err != nil {
		s.cfg.Logger.Warn("encode DNS reply", "err", err)
		return nil
	}
	return msg
}

func failure(req *dns.Msg, rcode int) *dns.Msg {
	reply := newReply(req)
	reply.Rcode = rcode
	return reply
}

// udpLimit returns the largest datagram that the client accepts.
func udpLimit(req *dns.Msg) int {
	if opt := req.IsEdns0(); opt != nil {
		return min(max(int(opt.UDPSize()), minReply), maxReply)
	}
	return minReply
}

func clientOf(a net.Addr) netip.Addr {
	switch a := a.(type) {
	case *net.UDPAddr:
		return a.AddrPort().Addr().Unmap()
	case *net.TCPAddr:
		return a.AddrPort().Addr().Unmap()
	}
	return netip.Addr{}
}
