package meshport

import (
	"context"
	"io"
	"net"
	"net/http"
	"net/netip"
	"time"
)

// Host is the host in the URLs of requests for Client.To, which need no address.
const Host = "node"

// maxAnswerHeader limits what another node can make this one keep in memory. It has room for the longest names of files
// and links, which the engine puts in a header when it copies files.
const maxAnswerHeader = 64 << 10

// Dial connects to a port of a node, which is named by its ID or, for ByAddr, by its mesh address with the port.
type Dial func(ctx context.Context, node string) (net.Conn, error)

// ByAddr returns the Dial for nodes that are named by address.
func ByAddr(dial func(context.Context, netip.AddrPort) (net.Conn, error)) Dial {
	return func(ctx context.Context, node string) (net.Conn, error) {
		to, err := netip.ParseAddrPort(node)
		if err != nil {
			return nil, err
		}
		return dial(ctx, to)
	}
}

// Client sends HTTP requests to other nodes. It uses no proxy, asks for no compression, and follows no redirect.
type Client struct {
	Dial Dial
	// AnswerTime is how long a node may take to begin its answer, once it has the whole request. 0 means no limit.
	AnswerTime time.Duration
}

// StatusError is an answer other than 200, such as "403 Forbidden".
type StatusError string

// Error implements error.
func (e StatusError) Error() string { return string(e) }

// Ask sends one request to a node, and returns the body of its answer, which the caller must close. target is a path
// with an optional query. Any status but 200 is a StatusError.
func (c Client) Ask(ctx context.Context, node, method, target string, body io.Reader) (io.ReadCloser, error) {
	request, err := http.NewRequestWithContext(ctx, method, "http://"+Host+target, body)
	if err != nil {
		return nil, err
	}

	response, err := c.To(ctx, node).RoundTrip(request)
	if err != nil {
		return nil, err
	}
	if response.StatusCode != http.StatusOK {
		_ = response.Body.Close()
		return nil, StatusError(response.Status)
	}
	return response.Body, nil
}

// To returns a transport that sends each request to one node, over a new connection. It dials only until ctx ends.
func (c Client) To(ctx context.Context, node string) http.RoundTripper {
	return c.transport(0, func(context.Context, string, string) (net.Conn, error) { return c.Dial(ctx, node) })
}

// HTTP returns a client for URLs whose host names the node, as for ByAddr. It keeps unused connections for the time
// idle, which may be 0.
func (c Client) HTTP(idle time.Duration) *http.Client {
	dial := func(ctx context.Context, _, node string) (net.Conn, error) { return c.Dial(ctx, node) }
	return &http.Client{
		Transport:     c.transport(idle, dial),
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
}

func (c Client) transport(
	idle time.Duration, dial func(ctx context.Context, network, addr string) (net.Conn, error),
) *http.Transport {
	return &http.Transport{
		DialContext:            dial,
		DisableKeepAlives:      idle == 0,
		IdleConnTimeout:        idle,
		DisableCompression:     true,
		ResponseHeaderTimeout:  c.AnswerTime,
		MaxResponseHeaderBytes: maxAnswerHeader,
	}
}
