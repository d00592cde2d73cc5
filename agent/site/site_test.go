package site

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"flag"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/meshswarm/meshswarm/internal/budget"
	"github.com/meshswarm/meshswarm/netstack/gate"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/sitespec"
)

func TestMain(m *testing.M) {
	_ = flag.Set("test.parallel", "8") // the parallel tests mostly wait for timers
	goleak.VerifyTestMain(m)
}

// patience bounds every wait of these tests.
const patience = 30 * time.Second

// node is a Server with ports on loopback, whose tasks are servers of the test.
type node struct {
	*Server
	t           testing.TB
	http, https string
	client      *http.Client
	cert        tls.Certificate
	pipes       *pipes // takes the place of loopback; may be nil
	stop        func() // ends Run, and waits for it

	mu      sync.Mutex
	a       state.Assignments
	tasks   map[netip.Addr]string // where each listens
	log     bytes.Buffer
	passing bool
	echoing bool // passed streams come back
	keyless bool
	lost    []netip.Addr // other nodes
}

func newNode(t testing.TB, change ...func(*limits)) *node { return newNodeOn(t, nil, change...) }

func newNodeOn(t testing.TB, p *pipes, change ...func(*limits)) *node {
	return startNode(t, p, nil, change...)
}

// newNodeWithin returns a node with a budget of some bytes.
func newNodeWithin(t testing.TB, size int64) *node { return startNode(t, nil, budget.New(size)) }

func startNode(t testing.TB, p *pipes, b *budget.Account, change ...func(*limits)) *node {
	n := &node{t: t, pipes: p, tasks: map[netip.Addr]string{}}
	n.a = state.Assignments{Services: map[string]state.AssignedService{}, Endpoints: map[string]state.Endpoint{}}
	sample := httptest.NewTLSServer(nil)
	n.cert = sample.TLS.Certificates[0]
	sample.Close()
	n.Server = New(Config{
		NodeID: "self", Dial: n.dial, Keys: n, Budget: b, Logger: slog.New(slog.NewTextHandler(n, nil)),
		Reachable: func(netip.Addr) bool { return true }, Answers: n.answers,
		Distance: func(netip.Addr) time.Duration { return 0 }, Gates: gate.NewSet(),
	})
	for _, f := range change {
		f(&n.limits)
	}
	n.http, n.https = n.listen(n.AcceptHTTP), n.listen(n.AcceptHTTPS)
	n.client = n.newClient(false)
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error)
	go func() { done <- n.Run(ctx) }()
	n.stop = sync.OnceFunc(func() {
		cancel()
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
	t.Cleanup(n.stop)
	return n
}

func (n *node) newListener() net.Listener {
	if n.pipes != nil {
		return n.pipes.listen()
	}
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		n.t.Fatal(err)
	}
	return ln
}

// connect connects to an address of newListener from an address of loopback.
func (n *node) connect(from byte, addr string) (net.Conn, error) {
	local := &net.TCPAddr{IP: net.IPv4(127, 0, 0, from)}
	if n.pipes != nil {
		return n.pipes.dial(local, addr), nil
	}
	if from == 1 { // without a bind, the kernel can use a port for several connections
		return net.Dial("tcp", addr)
	}
	return (&net.Dialer{LocalAddr: local}).Dial("tcp", addr)
}

// connectTLS connects to the HTTPS port.
func (n *node) connectTLS(ctx context.Context, protocols ...string) (*tls.Conn, error) {
	c, err := n.connect(1, n.https)
	if err != nil {
		return nil, err
	}
	secure := tls.Client(c, &tls.Config{InsecureSkipVerify: true, NextProtos: protocols})
	if err := secure.HandshakeContext(ctx); err != nil {
		c.Close()
		return nil, err
	}
	return secure, nil
}

func (n *node) listen(accept func(net.Conn)) string {
	ln := n.newListener()
	n.t.Cleanup(func() { ln.Close() })
	go func() {
		for c, err := ln.Accept(); err == nil; c, err = ln.Accept() {
			go accept(c)
		}
	}()
	return ln.Addr().String()
}

// newClient returns a client that reaches the node under every name, and follows no redirect.
func (n *node) newClient(h2 bool) *http.Client {
	var protocols []string
	if h2 {
		protocols = []string{"h2"}
	}
	transport := &http.Transport{
		ForceAttemptHTTP2: h2, MaxIdleConnsPerHost: 100,
		DialContext: func(context.Context, string, string) (net.Conn, error) { return n.connect(1, n.http) },
		DialTLSContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
			return n.connectTLS(ctx, protocols...)
		},
	}
	n.t.Cleanup(transport.CloseIdleConnections)
	return &http.Client{Transport: transport, Timeout: patience,
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }}
}

func (n *node) dial(_ context.Context, _ netip.Addr, task netip.AddrPort) (net.Conn, error) {
	n.mu.Lock()
	at := n.tasks[task.Addr()]
	n.mu.Unlock()
	if at == "" {
		return nil, errors.New("connection refused")
	}
	c, err := n.connect(1, at)
	if tcp, ok := c.(*net.TCPConn); ok {
		return peeking{tcp}, nil
	}
	return c, err
}

// peeking has the method Quiet of the data plane's connections.
type peeking struct{ *net.TCPConn }

func (c peeking) NetConn() net.Conn { return c.TCPConn }

func (c peeking) Quiet() (quiet bool) {
	raw, err := c.SyscallConn()
	return err == nil && raw.Control(func(fd uintptr) {
		_, _, err := syscall.Recvfrom(int(fd), make([]byte, 1), syscall.MSG_PEEK|syscall.MSG_DONTWAIT)
		quiet = err == syscall.EAGAIN
	}) == nil && quiet
}

// Certificate has one for each name that begins with "certified".
func (n *node) Certificate(hello *tls.ClientHelloInfo) (*tls.Certificate, error) {
	if !strings.HasPrefix(hello.ServerName, "certified") {
		return nil, nil
	}
	return &n.cert, nil
}

func (n *node) Token(host, token string) (string, bool) { return host + " " + token, token == "known" }

func (n *node) PassOn(c net.Conn, pipe func(io.Writer, net.Conn) error) bool {
	n.mu.Lock()
	passing, echoing := n.passing, n.echoing
	n.mu.Unlock()
	if passing {
		io.WriteString(c, "passed on")
	}
	if echoing {
		_ = pipe(c, c)
	}
	return passing || echoing
}

// Write takes the log.
func (n *node) Write(b []byte) (int, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.log.Write(b)
}

// sites gives a service sites.
func (n *node) sites(service, label string, change ...func(*state.AssignedWeb)) {
	sites, err := sitespec.ParseSites(label)
	if err != nil {
		n.t.Fatal(err)
	}
	web := &state.AssignedWeb{
		Sites: sites, Settings: state.WebSettings{HTTPPort: 8080, HTTPSPort: 8443}, Inherits: true,
	}
	for _, f := range change {
		f(web)
	}
	n.a.Services[service] = state.AssignedService{ID: service, Name: service, Web: web}
	n.Assign(n.a)
}

// task adds a serving task. Without a handler it refuses connections.
func (n *node) task(service, id string, handler http.HandlerFunc) *httptest.Server {
	s := &httptest.Server{Listener: n.newListener(), Config: &http.Server{Handler: handler}}
	s.Config.Protocols = new(http.Protocols)
	s.Config.Protocols.SetHTTP1(true)
	s.Config.Protocols.SetUnencryptedHTTP2(true)
	// By default, one upload that nobody reads can fill the connection's window before another has begun.
	s.Config.HTTP2 = &http.HTTP2Config{MaxReceiveBufferPerStream: 256 << 10, MaxReceiveBufferPerConnection: 2 << 20}
	s.Start()
	n.t.Cleanup(func() { s.CloseClientConnections(); s.Close() })
	n.mu.Lock()
	addr := netip.AddrFrom4([4]byte{10, 0, 0, byte(1 + len(n.tasks))})
	n.tasks[addr] = ""
	if handler != nil {
		n.tasks[addr] = s.Listener.Addr().String()
	}
	n.mu.Unlock()
	n.a.Endpoints[id] = state.Endpoint{TaskID: id, ServiceID: service, NodeID: "self", WebAddr: addr}
	n.set(id, state.EndpointServing)
	return s
}

// set changes the state of a task; "" removes it.
func (n *node) set(id string, to state.EndpointState) {
	e := n.a.Endpoints[id]
	e.State = to
	n.a.Endpoints[id] = e
	if to == "" {
		delete(n.a.Endpoints, id)
	}
	n.Assign(n.a)
}

// do sends a request with headers (name, value, …), and returns "STATUS BODY", or "STATUS LOCATION".
func (n *node) do(method, url string, body io.Reader, headers ...string) string {
	req, err := http.NewRequest(method, url, body)
	if err != nil {
		return err.Error()
	}
	for i := 0; i < len(headers); i += 2 {
		req.Header[headers[i]] = append(req.Header[headers[i]], headers[i+1])
	}
	resp, err := n.client.Do(req)
	if err != nil {
		return err.Error()
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	if err != nil {
		return err.Error()
	}
	if to := resp.Header.Get("Location"); to != "" {
		text = []byte(to)
	}
	return fmt.Sprint(resp.StatusCode, " ", strings.TrimSpace(string(text)))
}

func (n *node) want(want, url string, headers ...string) {
	n.t.Helper()
	if got := n.do("GET", url, nil, headers...); got != want {
		n.t.Errorf("%s %q: got %q, want %q", url, headers, got, want)
	}
}

// raw connects to the HTTP port from an address of loopback, and sends a text.
func (n *node) raw(from byte, text string) net.Conn {
	n.t.Helper()
	c, err := n.connect(from, n.http)
	if err != nil {
		n.t.Fatal(err)
	}
	n.t.Cleanup(func() { c.Close() })
	c.SetDeadline(time.Now().Add(patience))
	io.WriteString(c, text)
	return c
}

func says(name string) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		fmt.Fprintf(w, "%s %s %s", name, r.RequestURI, body)
	}
}
