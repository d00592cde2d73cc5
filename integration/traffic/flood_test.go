package traffic

import (
	"context"
	"crypto/tls"
	"io"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/meshswarm/meshswarm/integration/internal/lab"
	"github.com/meshswarm/meshswarm/internal/ctxtime"
)

const (
	// slowPiece is how many bytes a slow client moves in a second.
	slowPiece = 2 << 10
	// streamsPerConn is how many requests share a connection of HTTP/2.
	streamsPerConn = 100
	floodPort      = "8392"
	floodSite      = "https://flood.test:" + lab.HTTPSPort
	floodPublished = "http://flood.test:" + floodPort
)

// A flood is a number of clients at one address of loopback, which all do the same at one node until ctx ends.
type flood struct {
	count  int
	from   byte
	entry  int // the node; 0 is the first
	http2  bool
	client func(ctx context.Context, f *flood, c *http.Client)

	secure *tls.Config
	// served counts the downloads that are in progress.
	served atomic.Int64
}

func (f *flood) dial(ctx context.Context, network, addr string) (net.Conn, error) {
	_, port, _ := net.SplitHostPort(addr)
	d := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.IPv4(127, 0, 9, f.from)}}
	return d.DialContext(ctx, network, net.JoinHostPort(lab.Addr(max(f.entry, 1)), port))
}

// newClient returns a client with one connection. Its windows are HTTP/2's default, so they hide little of its pace.
func (f *flood) newClient() *http.Client {
	return &http.Client{Transport: &http.Transport{
		DialContext: f.dial, TLSClientConfig: f.secure.Clone(), ForceAttemptHTTP2: f.http2, MaxConnsPerHost: 1,
		HTTP2: &http.HTTP2Config{MaxReceiveBufferPerStream: 64 << 10},
	}}
}

// run starts the clients, about a hundred in a second, and returns when all have ended.
func (f *flood) run(ctx context.Context, secure *tls.Config) {
	f.secure = secure
	var clients sync.WaitGroup
	var shared *http.Client
	for i := 0; i < f.count && ctxtime.Sleep(ctx, 8*time.Millisecond) == nil; i++ {
		if !f.http2 || i%streamsPerConn == 0 {
			shared = f.newClient()
			defer shared.CloseIdleConnections()
		}
		c := shared
		clients.Go(func() { f.client(ctx, f, c) })
	}
	clients.Wait()
}

func send(ctx context.Context, c *http.Client, method, url string, body io.Reader) (*http.Response, error) {
	req, err := http.NewRequestWithContext(ctx, method, url, body)
	if err != nil {
		return nil, err
	}
	return c.Do(req)
}

func slowDownload(base string) func(context.Context, *flood, *http.Client) {
	return func(ctx context.Context, f *flood, c *http.Client) {
		resp, err := send(ctx, c, http.MethodGet, base+"/zeros", nil)
		for err == nil && resp.StatusCode == http.StatusBadGateway { // on a busy machine, a dial can time out
			_ = resp.Body.Close()
			resp, err = send(ctx, c, http.MethodGet, base+"/zeros", nil)
		}
		if err != nil {
			return
		}
		defer resp.Body.Close()
		if resp.StatusCode != http.StatusOK {
			return
		}
		f.served.Add(1)
		defer f.served.Add(-1)
		for piece := make([]byte, slowPiece); err == nil && ctxtime.Sleep(ctx, time.Second) == nil; {
			_, err = io.ReadFull(resp.Body, piece)
		}
	}
}

// upload sends a body without end to a path, with a pause before each piece.
func upload(path string, pause time.Duration) func(context.Context, *flood, *http.Client) {
	return func(ctx context.Context, _ *flood, c *http.Client) {
		body := readerFunc(func(p []byte) (int, error) { return min(len(p), slowPiece), ctxtime.Sleep(ctx, pause) })
		if resp, err := send(ctx, c, http.MethodPost, floodSite+path, body); err == nil {
			_ = resp.Body.Close()
		}
	}
}

type readerFunc func([]byte) (int, error)

func (f readerFunc) Read(p []byte) (int, error) { return f(p) }

// idleAtSite makes one request, and leaves its connection open.
func idleAtSite(ctx context.Context, _ *flood, c *http.Client) {
	if resp, err := send(ctx, c, http.MethodGet, floodSite+"/who", nil); err == nil {
		_, _ = io.Copy(io.Discard, resp.Body)
		_ = resp.Body.Close()
	}
	<-ctx.Done()
}

func idleAtPort(ctx context.Context, f *flood, _ *http.Client) {
	if c, err := f.dial(ctx, "tcp", ":"+floodPort); err == nil {
		defer c.Close()
		<-ctx.Done()
	}
}
