package dns

import (
	"context"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"strings"
	"sync"
	"time"

	"github.com/miekg/dns"
	"golang.org/x/sync/singleflight"
)

const (
	// forwardTimeout is how long a client waits for a forwarded query in all (Docker: 4 s).
	forwardTimeout = 4 * time.Second
	// maxForwards bounds the queries that are forwarded at once, of all clients (Docker: 1024), and maxServerForwards
	// those of one Server. Further ones wait for a place.
	maxForwards       = 2048
	maxServerForwards = 256
	// maxDatagram is the largest reply that is accepted in a datagram; a larger one is fetched over TCP. Common
	// resolvers send at most 4096 bytes.
	maxDatagram = 4096
)

var (
	errBusy       = errors.New("too many questions are being forwarded")
	errNoUpstream = errors.New("no name server is known: /etc/resolv.conf of the host names none")
	errMismatch   = errors.New("the answer is for another question")
)

// Upstream is a list of name servers that queries are forwarded to.
type Upstream struct {
	Servers []netip.AddrPort
	// Via connects to the servers in place of the Forwarder, if their addresses depend on the client. Optional.
	Via Dialer
}

// A Dialer connects to a name server; network is "tcp" or "udp". Its dynamic type must be a pointer, because flightKey
// identifies it by its address.
type Dialer interface {
	Dial(ctx context.Context, network string, to netip.AddrPort) (net.Conn, error)
}

// A DialFunc connects to a name server; network is "tcp" or "udp".
type DialFunc func(ctx context.Context, network string, to netip.AddrPort) (net.Conn, error)

// A Forwarder forwards queries to name servers. Identical concurrent queries of several clients are sent once. Each
// query uses a random ID and a new socket, for which the kernel chooses a random port. So an off-path attacker has to
// guess both, and cannot send many queries to make one guess fit any of them (CVE-2008-1447). Safe for concurrent use.
type Forwarder struct {
	dial    DialFunc
	timeout time.Duration
	slots   chan struct{}
	flights singleflight.Group
}

// NewForwarder returns a Forwarder that connects with dial.
func NewForwarder(dial DialFunc) *Forwarder { return newForwarder(dial, forwardTimeout) }

func newForwarder(dial DialFunc, timeout time.Duration) *Forwarder {
	return &Forwarder{dial: dial, timeout: timeout, slots: make(chan struct{}, maxForwards)}
}

// forward returns the reply of the first server that has one. raw is the client's whole message, and req the same
// parsed. Query and reply are passed on unchanged except for their ID, so EDNS options and record types of the future
// work.
func (f *Forwarder) forward(ctx context.Context, up Upstream, raw []byte, req *dns.Msg) ([]byte, error) {
	if len(up.Servers) == 0 {
		return nil, errNoUpstream
	}
	if len(up.Servers) > maxServers {
		up.Servers = up.Servers[:maxServers]
	}
	ch := f.flights.DoChan(flightKey(up, raw), func() (any, error) {
		// Several clients may wait for this query, so it must not end with the context of the first.
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), f.timeout)
		defer cancel()
		select {
		case f.slots <- struct{}{}:
			defer func() { <-f.slots }()
		case <-ctx.Done():
			return nil, errBusy
		}
		return f.tryServers(ctx, up, raw, req.Question[0])
	})
	select {
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	case r := <-ch:
		if r.Err != nil {
			return nil, r.Err
		}
		answer := append([]byte(nil), r.Val.([]byte)...)
		binary.BigEndian.PutUint16(answer, req.Id)
		return answer, nil
	}
}

// flightKey returns a key that is equal for messages that differ only in their ID.
func flightKey(up Upstream, raw []byte) string {
	var b strings.Builder
	if up.Via != nil {
		fmt.Fprintf(&b, "%p ", up.Via)
	}
	for _, s := range up.Servers {
		b.WriteString(s.String())
		b.WriteByte(' ')
	}
	b.Write(raw[2:])
	return b.String()
}

// tryServers returns the first reply that is no failure. It queries the next server when one has failed, or has been
// silent for a quarter of the time; a late reply still counts. A single server is queried twice, because a datagram may
// be lost.
func (f *Forwarder) tryServers(ctx context.Context, up Upstream, raw []byte, q dns.Question) ([]byte, error) {
	servers := up.Servers
	if len(servers) == 1 {
		servers = []netip.AddrPort{servers[0], servers[0]}
	}
	type result struct {
		answer []byte
		err    error
	}
	var queries sync.WaitGroup
	defer queries.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	results := make(chan result, len(servers))
	var last []byte
	var errs []error
	for asked, ended := 0, 0; ended < len(servers); {
		var silent <-chan time.Time
		if asked < len(servers) {
			s := servers[asked]
			asked, silent = asked+1, time.After(f.timeout/4)
			queries.Go(func() {
				answer, err := f.query(ctx, server{s, up.Via}, raw, q)
				if err != nil {
					err = fmt.Errorf("ask name server %s: %w", s, err)
				}
				results <- result{answer, err}
			})
		}
		select {
		case <-silent:
		case r := <-results:
			ended++
			if r.err != nil {
				errs = append(errs, r.err)
				continue
			}
			last = r.answer
			switch int(last[3] & 0xf) {
			case dns.RcodeServerFailure, dns.RcodeRefused, dns.RcodeNotImplemented:
			default:
				return last, nil
			}
		}
	}
	if last != nil {
		return last, nil
	}
	return nil, errors.Join(errs...)
}

// server is one of the servers of an Upstream.
type server struct {
	addr netip.AddrPort
	via  Dialer
}

func (f *Forwarder) connect(ctx context.Context, network string, to server) (net.Conn, error) {
	if to.via != nil {
		return to.via.Dial(ctx, network, to.addr)
	}
	return f.dial(ctx, network, to.addr)
}

// query queries one server, over TCP if the reply does not fit into a datagram.
func (f *Forwarder) query(ctx context.Context, to server, raw []byte, q dns.Question) ([]byte, error) {
	answer, err := f.exchange(ctx, "udp", to, raw, q)
	if err == nil && answer[2]&flagTC == 0 {
		return answer, nil
	}
	if err != nil && !errors.Is(err, io.ErrShortBuffer) {
		return nil, err
	}
	full, tcpErr := f.exchange(ctx, "tcp", to, raw, q)
	if tcpErr != nil && err == nil {
		return answer, nil // a truncated reply is better than none
	}
	return full, tcpErr
}

// exchange sends the query once and waits for the reply.
func (f *Forwarder) exchange(
	ctx context.Context, network string, to server, raw []byte, q dns.Question,
) ([]byte, error) {
	c, err := f.connect(ctx, network, to)
	if err != nil {
		return nil, err
	}
	defer c.Close()
	stop := context.AfterFunc(ctx, func() { _ = c.SetDeadline(time.Unix(1, 0)) })
	defer stop()

	out := append(make([]byte, 0, len(raw)+2), raw...)
	var id [2]byte
	if _, err := rand.Read(id[:]); err != nil {
		return nil, err
	}
	copy(out, id[:])
	if network == "tcp" {
		if err := writeFrame(c, out); err != nil {
			return nil, err
		}
		in, err := readFrame(c)
		if err != nil {
			return nil, err
		}
		if !isReply(in, id, q) {
			return nil, errMismatch
		}
		return in, nil
	}
	if _, err := c.Write(out); err != nil {
		return nil, err
	}
	buf := make([]byte, maxDatagram+1)
	for {
		n, err := c.Read(buf)
		if err != nil {
			return nil, err
		}
		switch {
		case !isReply(buf[:min(n, maxDatagram)], id, q):
			// It is late, forged or broken. The right one may still come.
		case n > maxDatagram:
			return nil, io.ErrShortBuffer
		default:
			return buf[:n], nil
		}
	}
}

// Bits of the third octet of a DNS header (RFC 1035 section 4.1.1).
const (
	flagTC    = 0x02
	flagQR    = 0x80
	headerLen = 12
)

// isReply reports whether msg is a reply with this ID to this question.
func isReply(msg []byte, id [2]byte, q dns.Question) bool {
	if len(msg) < headerLen || [2]byte(msg) != id || msg[2]&flagQR == 0 {
		return false
	}
	if binary.BigEndian.Uint16(msg[4:]) != 1 {
		return false
	}
	name, off, err := dns.UnpackDomainName(msg, headerLen)
	if err != nil || off+4 > len(msg) || !strings.EqualFold(name, q.Name) {
		return false
	}
	return binary.BigEndian.Uint16(msg[off:]) == q.Qtype && binary.BigEndian.Uint16(msg[off+2:]) == q.Qclass
}

// writeFrame writes a message as DNS over TCP frames it (RFC 1035 section 4.2.2).
func writeFrame(w io.Writer, msg []byte) error {
	if len(msg) > dns.MaxMsgSize {
		return fmt.Errorf("DNS message of %d bytes does not fit a frame", len(msg))
	}
	frame := make([]byte, 2+len(msg))
	binary.BigEndian.PutUint16(frame, uint16(len(msg)))
	copy(frame[2:], msg)
	_, err := w.Write(frame)
	return err
}

// readFrame reads a message that writeFrame has written.
func readFrame(r io.Reader) ([]byte, error) {
	var size [2]byte
	if _, err := io.ReadFull(r, size[:]); err != nil {
		return nil, err
	}
	msg := make([]byte, binary.BigEndian.Uint16(size[:]))
	if _, err := io.ReadFull(r, msg); err != nil {
		return nil, err
	}
	return msg, nil
}
