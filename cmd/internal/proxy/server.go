package proxy

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httputil"
	"strconv"
	"sync"
	"time"

	"github.com/meshswarm/meshswarm/cmd/internal/command"
)

const (
	// maxClients stays below the 128 requests that a manager serves for one user. Further clients wait.
	maxClients    = 100
	maxHeader     = 64 << 10
	headerTimeout = 10 * time.Second
	idleTimeout   = 30 * time.Second
	// repeatAfter is how long the same failure is not printed again.
	repeatAfter = 10 * time.Second
)

// server speaks both protocols at one listener.
type server struct {
	dial    func(ctx context.Context, addr string) (net.Conn, error)
	clients chan struct{} // a semaphore with one value for each client

	mu      sync.Mutex
	log     io.Writer
	printed map[string]bool
	since   time.Time
}

func newServer(dial func(context.Context, string) (net.Conn, error), log io.Writer) *server {
	return &server{dial: dial, log: log, clients: make(chan struct{}, maxClients)}
}

// run serves until ctx ends, and closes the listener.
func (s *server) run(outer context.Context, ln net.Listener) error {
	var running sync.WaitGroup
	defer running.Wait()
	ctx, cancel := context.WithCancel(outer)
	defer cancel()
	defer ln.Close()
	context.AfterFunc(ctx, func() { ln.Close() })
	transport := &http.Transport{
		DialContext: func(request context.Context, _, addr string) (net.Conn, error) {
			return s.connect(request, addr)
		},
		DisableCompression: true, MaxIdleConns: 16, MaxIdleConnsPerHost: 6, IdleConnTimeout: idleTimeout,
	}
	defer transport.CloseIdleConnections()
	web := &http.Server{
		Handler: s.handler(ctx, transport), BaseContext: func(net.Listener) context.Context { return ctx },
		ReadHeaderTimeout: headerTimeout, IdleTimeout: idleTimeout, MaxHeaderBytes: maxHeader,
		ErrorLog: log.New(io.Discard, "", 0),
	}
	for {
		select {
		case s.clients <- struct{}{}:
		case <-ctx.Done():
			return nil
		}
		c, err := ln.Accept()
		if err != nil {
			if ctx.Err() != nil {
				return nil
			}
			return err
		}
		running.Go(func() {
			defer func() { <-s.clients }()
			s.serve(ctx, c, web)
		})
	}
}

// serve returns when the client's connection is closed.
func (s *server) serve(ctx context.Context, raw net.Conn, web *http.Server) {
	defer raw.Close()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	context.AfterFunc(ctx, func() { raw.Close() })
	_ = raw.SetReadDeadline(time.Now().Add(headerTimeout))
	in := bufio.NewReader(raw)
	c := &conn{Conn: raw, reader: in, closed: cancel}
	switch first, err := in.Peek(1); {
	case err != nil:
	case first[0] == socksVersion:
		s.serveSOCKS(ctx, c, in)
	case first[0] == socksVersion-1:
		s.report("a client speaks SOCKS4: set it to SOCKS5")
	default:
		_ = web.Serve(&oneClient{c}) // returns at once, and leaves c to a goroutine of net/http
		<-ctx.Done()
	}
}

// oneClient is a listener that accepts one connection.
type oneClient struct{ c net.Conn }

func (l *oneClient) Accept() (c net.Conn, err error) {
	c, l.c = l.c, nil
	if c == nil {
		err = net.ErrClosed
	}
	return c, err
}

func (l *oneClient) Close() error   { return nil }
func (l *oneClient) Addr() net.Addr { return &net.TCPAddr{} }

func (s *server) handler(ctx context.Context, transport http.RoundTripper) http.HandlerFunc {
	fail := func(w http.ResponseWriter, r *http.Request, err error) {
		if _, named := errors.AsType[*dialError](err); !named {
			err = fmt.Errorf("%s: %w", r.Host, err)
		}
		w.Header().Set("Connection", "close")
		http.Error(w, "meshswarm proxy: "+err.Error(), http.StatusBadGateway)
	}
	plain := &httputil.ReverseProxy{
		Rewrite:   func(r *httputil.ProxyRequest) { r.Out.URL.RawQuery = r.In.URL.RawQuery },
		Transport: transport, FlushInterval: -1, ErrorHandler: fail, ErrorLog: log.New(io.Discard, "", 0),
	}
	return func(w http.ResponseWriter, r *http.Request) {
		if r.Method != http.MethodConnect {
			// A browser sends only a path when a page calls this port, whatever name the page has used for it.
			if r.URL.Scheme != "http" || r.URL.Host == "" {
				w.Header().Set("Connection", "close")
				http.Error(w, "meshswarm proxy: use this address as a proxy, not as a site", http.StatusBadRequest)
				return
			}
			_ = http.NewResponseController(w).EnableFullDuplex() // HTTP/1 has it
			plain.ServeHTTP(w, r)
			return
		}
		to, err := s.connect(ctx, r.Host) // the request's context ends when the client closes its sending side
		if err != nil {
			fail(w, r, err)
			return
		}
		defer to.Close()
		c, buffered, err := http.NewResponseController(w).Hijack()
		if err != nil {
			return // the client has left
		}
		defer c.Close()
		tunnel(ctx, c, buffered, to, "HTTP/1.1 200 OK\r\n\r\n")
	}
}

// tunnel tells a client that it is connected, and copies until both sides have ended.
func tunnel(ctx context.Context, c net.Conn, in io.Reader, to net.Conn, answer string) {
	defer context.AfterFunc(ctx, func() { to.Close() })()
	_ = c.SetDeadline(time.Time{})
	if _, err := io.WriteString(c, answer); err == nil {
		command.Splice(c, in, to, to)
	}
}

// connect dials for a client. It also prints a failure, because SOCKS has no text, and browsers hide that of CONNECT.
func (s *server) connect(ctx context.Context, addr string) (net.Conn, error) {
	c, err := s.dial(ctx, addr)
	if err == nil {
		return c, nil
	}
	quoted := strconv.Quote(addr)
	err = fmt.Errorf("%s: %w", quoted[1:len(quoted)-1], err)
	if ctx.Err() == nil {
		s.report(err.Error())
	}
	return nil, err
}

// report prints a failure, unless it has just been printed. It prints at most maxClients lines per repeatAfter.
func (s *server) report(text string) {
	s.mu.Lock()
	if time.Since(s.since) > repeatAfter {
		s.printed, s.since = map[string]bool{}, time.Now()
	}
	fresh := !s.printed[text] && len(s.printed) < maxClients
	if fresh {
		s.printed[text] = true
	}
	s.mu.Unlock()
	if fresh {
		fmt.Fprintln(s.log, text)
	}
}
