package rpc

import (
	"bytes"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"slices"
	"sync"
	"time"

	"golang.org/x/time/rate"

	"github.com/meshswarm/meshswarm/mesh/relay"
	"github.com/meshswarm/meshswarm/secrets"
)

const (
	dialTimeout = 3 * time.Second
	// A connection to a manager that does not answer is closed after pingAfter + pingTimeout. pingAfter is longer than
	// any heartbeat period, so that a healthy session causes no pings.
	pingAfter   = 2500 * time.Millisecond
	pingTimeout = 2500 * time.Millisecond
)

// ErrUnreachable: nothing answers at the manager's address.
var ErrUnreachable = errors.New("manager cannot be reached")

// ClientConfig is the configuration of a Client.
type ClientConfig struct {
	// Identity returns the node's current identity.
	Identity func() *secrets.Identity
	// Allowed, if set, decides whether a verified manager is still one, like ServerConfig.Allowed.
	Allowed func(secrets.Peer, Access) error
	// Dial opens TCP connections; nil means DialTCP.
	Dial func(ctx context.Context, network, addr string) (net.Conn, error)
	// Reached returns the control addresses of managers that can be reached at present: through them the Client reaches
	// the others. If nil, the Client only connects directly.
	Reached func() []string
}

// Client calls managers at their control addresses, with the certificate of Identity. Calls share connections, which
// stay open for half a minute. Safe for concurrent use.
type Client struct {
	cfg         ClientConfig
	shortFrames *rate.Limiter
	wrongPeers  wrongPeers
	oldManagers sync.Map // the addresses for IsOldManager

	mu        sync.Mutex
	identity  *secrets.Identity // of transport
	transport *http.Transport
}

// NewClient checks cfg.
func NewClient(cfg ClientConfig) (*Client, error) {
	if cfg.Identity == nil {
		return nil, errors.New("rpc: a Client needs Identity")
	}
	if cfg.Dial == nil {
		cfg.Dial = DialTCP
	}
	return &Client{cfg: cfg, shortFrames: rate.NewLimiter(shortFrameRate, shortFrameBurst)}, nil
}

// dial opens a verified connection.
func (c *Client) dial(ctx context.Context, addr, proto string) (net.Conn, error) {
	cfg := c.cfg.Identity().ClientTLS(proto)
	cfg.DynamicRecordSizingDisabled = proto == ProtoRelay
	tc, err := c.wrongPeers.dialTLS(ctx, c.dialTCP, addr, cfg)
	if err != nil {
		return nil, err
	}
	if c.cfg.Allowed != nil {
		access := AccessManager
		if proto == ProtoRaft {
			access = AccessRaft
		}
		server, err := secrets.ServerOf(tc.ConnectionState())
		if err == nil {
			err = c.cfg.Allowed(server, access)
		}
		if err != nil {
			_ = tc.Close()
			return nil, fmt.Errorf("dial %s: %w", addr, err)
		}
	}
	return tc, nil
}

// dialTCP connects to a manager, through another one if need be.
func (c *Client) dialTCP(ctx context.Context, network, addr string) (net.Conn, error) {
	if c.cfg.Reached == nil {
		return c.cfg.Dial(ctx, network, addr)
	}
	cfg := func() *tls.Config { return c.cfg.Identity().ClientTLS() }
	return dialOrTunnel(ctx, c.cfg.Dial, cfg, addr, c.cfg.Reached)
}

type dialFunc func(ctx context.Context, network, addr string) (net.Conn, error)

func dialTLS(ctx context.Context, dial dialFunc, addr string, cfg *tls.Config) (*tls.Conn, error) {
	dialCtx, cancelDial := context.WithTimeout(ctx, dialTimeout)
	defer cancelDial()
	raw, err := dial(dialCtx, "tcp", addr)
	if err != nil {
		return nil, fmt.Errorf("dial %s: %w: %w", addr, ErrUnreachable, err)
	}
	// When a thousand nodes reach a manager at once, handshakes take long. An attempt that is given up was for nothing,
	// and the next one makes all others longer.
	ctx, cancel := context.WithTimeout(ctx, handshakeTimeout)
	defer cancel()
	if slices.Contains(cfg.NextProtos, ProtoRelay) {
		raw = relay.Batched(raw)
	}
	tc := tls.Client(raw, cfg)
	if err := tc.HandshakeContext(ctx); err != nil {
		_ = raw.Close()
		return nil, fmt.Errorf("dial %s: %w", addr, explainHandshake(err, cfg))
	}
	return tc, nil
}

// explainHandshake adds to the error of a failed handshake what the user can do.
func explainHandshake(err error, cfg *tls.Config) error {
	var record tls.RecordHeaderError
	var refusal *net.OpError // another program's TLS server, or the API's port
	switch {
	case slices.Contains(cfg.NextProtos, ProtoRaft) && lacksProtocol(err):
		return ErrOldManager
	case errors.As(err, &record), errors.Is(err, io.EOF), errors.As(err, &refusal) && refusal.Op == "remote error":
		return fmt.Errorf("%w: what listens there is not a manager's control port (usually 2377): %w",
			ErrUnreachable, err)
	case errors.Is(err, context.DeadlineExceeded):
		return fmt.Errorf("%w: it accepts connections and says nothing: %w", ErrUnreachable, err)
	}
	return err
}

// lacksProtocol reports whether the server has refused a handshake because it offers none of the client's protocols.
func lacksProtocol(err error) bool {
	const noApplicationProtocol = tls.AlertError(120) // RFC 7301; crypto/tls does not export the type of a peer's alert
	refusal, ok := errors.AsType[*net.OpError](err)
	return ok && refusal.Op == "remote error" && refusal.Err.Error() == noApplicationProtocol.Error()
}

// newTransport returns a transport for HTTP/2 only, over dial.
func newTransport(dial func(ctx context.Context, addr string) (net.Conn, error)) *http.Transport {
	var protocols http.Protocols
	protocols.SetHTTP2(true)
	return &http.Transport{
		Protocols:       &protocols,
		DialTLSContext:  func(ctx context.Context, _, addr string) (net.Conn, error) { return dial(ctx, addr) },
		IdleConnTimeout: 30 * time.Second,
		HTTP2: &http.HTTP2Config{
			SendPingTimeout:           pingAfter,
			PingTimeout:               pingTimeout,
			WriteByteTimeout:          sendTimeout,
			MaxReceiveBufferPerStream: 1 << 20,
		},
		MaxResponseHeaderBytes: maxHeader,
		DisableCompression:     true,
	}
}

// current returns the transport for the current identity. When that changes, the connections of the old one end with
// their last request.
func (c *Client) current() *http.Transport {
	id := c.cfg.Identity()
	c.mu.Lock()
	old := c.transport
	if c.identity == id && old != nil {
		c.mu.Unlock()
		return old
	}
	fresh := newTransport(func(ctx context.Context, addr string) (net.Conn, error) {
		return c.dial(ctx, addr, ProtoHTTP)
	})
	c.identity, c.transport = id, fresh
	c.mu.Unlock()
	if old != nil {
		old.CloseIdleConnections()
	}
	return fresh
}

// Close closes idle connections. The Client may be used again.
func (c *Client) Close() {
	c.mu.Lock()
	t := c.transport
	c.mu.Unlock()
	if t != nil {
		t.CloseIdleConnections()
	}
}

// Do sends req to the manager at addr, whatever host its URL has. An error that the manager answers with is returned as
// a response. The request ends with req's context. For reverse proxies see RoundTripper.
func (c *Client) Do(addr string, req *http.Request) (*http.Response, error) {
	req = req.WithContext(req.Context()) // not Clone: a trailer is filled in while the body is sent
	isStream := req.Body != nil && req.Body != http.NoBody && req.GetBody == nil
	if isStream {
		req.Body = newBatchedBody(req.Body, c.shortFrames)
	}
	return c.roundTrip(addr, req)
}

// roundTrip is Do without batching. It changes req.
func (c *Client) roundTrip(addr string, req *http.Request) (*http.Response, error) {
	u := *req.URL
	u.Scheme, u.Host = "https", addr
	req.URL = &u
	req.Host = addr
	req.RequestURI = ""
	req.Header = withLevel(req.Header)
	resp, err := c.current().RoundTrip(req)
	if err != nil {
		return nil, c.explain(addr, err)
	}
	return resp, nil
}

// RoundTripper returns a transport that sends every request to addr.
func (c *Client) RoundTripper(addr string) http.RoundTripper {
	return roundTripFunc(func(req *http.Request) (*http.Response, error) { return c.Do(addr, req) })
}

type roundTripFunc func(*http.Request) (*http.Response, error)

// RoundTrip implements http.RoundTripper.
func (f roundTripFunc) RoundTrip(req *http.Request) (*http.Response, error) { return f(req) }

// explain adds to the error of a request what the user can do.
func (c *Client) explain(addr string, err error) error {
	if op, ok := errors.AsType[*net.OpError](err); ok && op.Op == "remote error" {
		if own := c.cfg.Identity().CheckTime(time.Now()); own != nil {
			err = fmt.Errorf("%w: %w", own, err)
		} else {
			err = fmt.Errorf("the manager refuses this node's certificate: compare the clocks of both machines: %w",
				err)
		}
	}
	return fmt.Errorf("call manager %s: %w", addr, err)
}

// maxRedirects limits how often FollowLeader follows a manager's answer.
const maxRedirects = 3

// FollowLeader makes a call to the manager at addr. If that is not the leader and answers with the leader's address, it
// makes the call there.
func FollowLeader(addr string, call func(addr string) error) (err error) {
	for range maxRedirects {
		err = call(addr)
		var refusal *Error
		if !errors.As(err, &refusal) || refusal.Leader == "" || refusal.Leader == addr {
			break
		}
		addr = refusal.Leader
	}
	return err
}

// Call posts in as JSON to path at addr, and reads the answer into out, if out is not nil. Errors of the manager are
// *Error.
func (c *Client) Call(ctx context.Context, addr, path string, in, out any) error {
	return call(ctx, c.RoundTripper(addr), addr, path, in, out)
}

func call(ctx context.Context, rt http.RoundTripper, addr, path string, in, out any) error {
	body, err := json.Marshal(in)
	if err != nil {
		return fmt.Errorf("encode request: %w", err)
	}
	req, err := newRequest(ctx, http.MethodPost, addr, path, bytes.NewReader(body))
	if err != nil {
		return err
	}
	req.Header.Set("Content-Type", "application/json")
	resp, err := rt.RoundTrip(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if resp.StatusCode/100 != 2 {
		return readError(resp)
	}
	if out == nil {
		return nil
	}
	if err := json.NewDecoder(io.LimitReader(resp.Body, maxBody)).Decode(out); err != nil {
		return fmt.Errorf("read answer of manager %s: %w", addr, err)
	}
	return nil
}

func newRequest(ctx context.Context, method, addr, path string, body io.Reader) (*http.Request, error) {
	u := url.URL{Scheme: "https", Host: addr, Path: path}
	req, err := http.NewRequestWithContext(ctx, method, u.String(), body)
	if err != nil {
		return nil, fmt.Errorf("call manager %s: %w", addr, err)
	}
	req.Header = withLevel(req.Header)
	return req, nil
}

// Open posts to path at addr, and returns the node's side of a stream. The stream ends with Close or with ctx: always
// Close it. Errors of the manager are *Error.
func (c *Client) Open(ctx context.Context, addr, path string) (*Stream, error) {
	ctx, cancel := context.WithCancel(ctx)
	pr, pw := io.Pipe()
	req, err := newRequest(ctx, http.MethodPost, addr, path, pr)
	if err != nil {
		cancel()
		return nil, err
	}
	resp, err := c.roundTrip(addr, req) // heartbeats must not wait for other streams
	if err != nil {
		cancel()
		return nil, err
	}
	if resp.StatusCode != http.StatusOK {
		err := readError(resp)
		cancel()
		_ = resp.Body.Close()
		return nil, err
	}
	s := &Stream{in: resp.Body, out: pw, maxIn: MaxDown, maxOut: MaxUp, flush: func() error { return nil }}
	s.lastRead.Store(int64(time.Since(epoch)))
	s.close = func() {
		cancel()
		_ = pw.CloseWithError(net.ErrClosed)
		_ = resp.Body.Close()
	}
	return s, nil
}

// Send posts body as a stream to path at addr, and returns the answer's body, which the caller closes. Both are
// transferred at the same time. The values of trailer may be set until body ends.
func (c *Client) Send(
	ctx context.Context, addr, path string, body io.Reader, trailer http.Header,
) (io.ReadCloser, error) {
	req, err := newRequest(ctx, http.MethodPost, addr, path, body)
	if err != nil {
		return nil, err
	}
	req.Trailer = trailer
	resp, err := c.Do(addr, req)
	if err != nil {
		return nil, err
	}
	if resp.StatusCode/100 != 2 {
		defer resp.Body.Close()
		return nil, readError(resp)
	}
	return resp.Body, nil
}
