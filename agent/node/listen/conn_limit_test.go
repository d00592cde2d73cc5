package listen

import (
	"bufio"
	"context"
	"errors"
	"io"
	"log/slog"
	"net"
	"net/http"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.uber.org/goleak"

	"github.com/meshswarm/meshswarm/internal/testing/bubbletest"
	"github.com/meshswarm/meshswarm/internal/testing/polltest"
)

// TestConnLimit: connections that send nothing, or an endless header, are replaced by others; those with a request in
// progress are not.
func TestConnLimit(t *testing.T) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	const room = 3
	d := newConnLimit(ln, room)
	served, release := make(chan struct{}, room), make(chan struct{})
	srv := &http.Server{Handler: http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/long" {
			served <- struct{}{}
			<-release
		}
	})}
	done := make(chan error, 1)
	go func() { done <- d.serve(srv, nil) }()
	dial := func(say string) net.Conn {
		t.Helper()
		c, err := net.Dial("tcp", ln.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { c.Close() })
		if err := c.SetDeadline(time.Now().Add(time.Minute)); err != nil {
			t.Fatal(err)
		}
		if _, err := io.WriteString(c, say); err != nil {
			t.Fatal(err)
		}
		return c
	}
	answered := func(c net.Conn) {
		t.Helper()
		resp, err := http.ReadResponse(bufio.NewReader(c), nil)
		if err != nil {
			t.Fatalf("no answer: %v", err)
		}
		resp.Body.Close()
	}
	// Until its request is read, a connection is idle, and the next one may replace it.
	busy := func() net.Conn {
		t.Helper()
		c := dial("GET /long HTTP/1.1\r\nHost: d\r\n\r\n")
		select {
		case <-served:
		case <-time.After(time.Minute):
			t.Fatal("a request is not served")
		}
		return c
	}
	long := busy()
	for range 3 * room {
		dial("")
		dial("GET / HTTP/1.1\r\nHo")
	}
	answered(dial("GET / HTTP/1.1\r\nHost: d\r\n\r\n"))

	// If all connections are busy, the next one waits until one has ended.
	others := []net.Conn{busy(), busy()}
	last := dial("GET / HTTP/1.1\r\nHost: d\r\n\r\n")
	close(release)
	for _, c := range append(others, long, last) {
		answered(c)
	}
	if err := srv.Close(); err != nil {
		t.Error(err)
	}
	if err := <-done; !errors.Is(err, http.ErrServerClosed) {
		t.Error(err)
	}
}

// pipes is a listener whose connections do not buffer: a write waits until the other side reads.
type pipes struct {
	conns chan net.Conn
	done  chan struct{}
}

func (p pipes) Accept() (net.Conn, error) {
	select {
	case c := <-p.conns:
		return c, nil
	case <-p.done:
		return nil, net.ErrClosed
	}
}

func (p pipes) Close() error { close(p.done); return nil }

func (pipes) Addr() net.Addr { return &net.TCPAddr{} }

type pipeFrom struct {
	net.Conn
	addr net.TCPAddr
}

func (p pipeFrom) RemoteAddr() net.Addr { return &p.addr }

// TestMetricsFlood: a client that repeatedly requests the metrics without reading them, and opens connections without a
// request, does not keep out a client with another address.
func TestMetricsFlood(t *testing.T) {
	ln := pipes{make(chan net.Conn), make(chan struct{})}
	srv := metricsServer(prometheus.NewRegistry(), slog.New(slog.DiscardHandler))
	done := make(chan error, 1)
	go func() { done <- newConnLimit(ln, maxScrapers).serve(srv, nil) }()
	dial := func(from byte) net.Conn {
		near, far := net.Pipe()
		t.Cleanup(func() { near.Close() })
		ln.conns <- pipeFrom{far, net.TCPAddr{IP: net.IPv4(192, 0, 2, from), Port: 1}}
		return near
	}
	const ask = "GET /metrics HTTP/1.1\r\nHost: m\r\n\r\n"
	good := dial(2)
	for i := range 3 * maxScrapers {
		c := dial(1)
		if i%2 == 0 {
			go func() { _, _ = io.WriteString(c, ask) }()
		}
	}
	if err := good.SetDeadline(time.Now().Add(scrapeTimeout)); err != nil {
		t.Fatal(err)
	}
	if _, err := io.WriteString(good, ask); err != nil {
		t.Fatalf("the oldest connection, the only one of its address, had to leave: %v", err)
	}
	if resp, err := http.ReadResponse(bufio.NewReader(good), nil); err != nil || resp.StatusCode != http.StatusOK {
		t.Errorf("no metrics: %v", err)
	}
	if err := srv.Close(); err != nil {
		t.Error(err)
	}
	if err := <-done; !errors.Is(err, http.ErrServerClosed) {
		t.Error(err)
	}
}

func TestWhichConnectionIsClosed(t *testing.T) {
	type client struct {
		from byte // the last byte of its address
		busy bool
	}
	idle := func(from byte) client { return client{from: from} }
	busy := func(from byte) client { return client{from: from, busy: true} }
	const limit = 4
	for name, tc := range map[string]struct {
		clients []client // in the order in which they connect
		closed  []int    // indexes of clients
	}{
		"the longest idle": {
			[]client{busy(1), idle(2), idle(3), idle(4), idle(5)}, []int{1},
		},
		"of the address with most idle ones": {
			[]client{idle(1), idle(2), idle(2), idle(3), idle(4)}, []int{1},
		},
		"a flood replaces its own last idle one": {
			[]client{idle(1), busy(2), busy(2), idle(2), idle(2)}, []int{3},
		},
		"another address replaces the flood's last idle one": {
			[]client{idle(1), busy(2), busy(2), idle(2), idle(3)}, []int{3},
		},
		"a busy flood is refused": {
			[]client{idle(1), busy(2), busy(2), busy(2), idle(2), idle(2)}, []int{4, 5},
		},
		"a refusal keeps no other address waiting": {
			[]client{idle(1), busy(2), busy(2), busy(2), idle(2), idle(3)}, []int{0, 4},
		},
		"idle addresses do not keep out a busy one": {
			[]client{busy(1), busy(1), idle(2), idle(3), idle(1)}, []int{2},
		},
		"closed connections do not count": {
			[]client{idle(1), idle(1), idle(1), idle(2), idle(3), idle(4), idle(5), idle(1)}, []int{0, 1, 2, 3},
		},
		"none if all are busy": {
			[]client{busy(1), busy(1), busy(1), busy(1), idle(1)}, nil,
		},
	} {
		t.Run(name, func(t *testing.T) {
			bubbletest.Test(t, func(t *testing.T) {
				ln := pipes{make(chan net.Conn), make(chan struct{})}
				block := func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() }
				srv := &http.Server{Handler: http.HandlerFunc(block)}
				go func() { _ = newConnLimit(ln, limit).serve(srv, nil) }()
				defer srv.Close()

				ended := make(chan int, len(tc.clients))
				for i, c := range tc.clients {
					near, far := net.Pipe()
					ln.conns <- pipeFrom{far, net.TCPAddr{IP: net.IPv4(192, 0, 2, c.from), Port: 1}}
					go func() {
						if c.busy {
							_, _ = io.WriteString(near, "GET / HTTP/1.1\r\nHost: d\r\n\r\n")
						}
						_, _ = io.Copy(io.Discard, near)
						ended <- i
					}()
					synctest.Wait()
				}

				var closed []int
				for len(ended) > 0 {
					closed = append(closed, <-ended)
				}
				slices.Sort(closed)
				if !slices.Equal(closed, tc.closed) {
					t.Errorf("closed connections %v, want %v", closed, tc.closed)
				}
			})
		})
	}
}

func TestServeMetrics(t *testing.T) {
	reg := prometheus.NewRegistry()
	count := prometheus.NewCounter(prometheus.CounterOpts{Name: "meshswarm_test_total", Help: "A test."})
	reg.MustRegister(count)
	count.Inc()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	addr := ln.Addr().String()
	if err := ServeMetrics(t.Context(), nil, addr, reg, slog.New(slog.DiscardHandler)); err == nil ||
		!strings.Contains(err.Error(), "--metrics-addr") {
		t.Errorf("at a taken address: %v", err)
	}
	ln.Close()

	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error, 1)
	chosen := make(chan string, 1)
	noteAddr := func(_ []string, a slog.Attr) slog.Attr {
		if a.Key == "addr" {
			chosen <- a.Value.String()
		}
		return a
	}
	log := slog.New(slog.NewTextHandler(io.Discard, &slog.HandlerOptions{ReplaceAttr: noteAddr}))
	go func() { done <- ServeMetrics(ctx, nil, "127.0.0.1:0", reg, log) }()
	select {
	case addr = <-chosen:
	case err := <-done:
		cancel()
		t.Fatal(err)
	}
	c := &http.Client{Transport: &http.Transport{DisableKeepAlives: true}, Timeout: time.Minute}
	var body string
	polltest.Until(t, "the metrics", func() bool {
		resp, err := c.Get("http://" + addr + "/metrics")
		if err != nil {
			return false
		}
		defer resp.Body.Close()
		b, err := io.ReadAll(resp.Body)
		body = string(b)
		return err == nil
	})
	if !strings.Contains(body, "meshswarm_test_total 1") {
		t.Errorf("metrics:\n%s", body)
	}
	for _, path := range []string{"/", "/debug/pprof/", "/info"} {
		resp, err := c.Get("http://" + addr + path)
		if err != nil {
			t.Fatal(err)
		}
		resp.Body.Close()
		if resp.StatusCode != http.StatusNotFound {
			t.Errorf("GET %s: %s", path, resp.Status)
		}
	}
	cancel()
	if err := <-done; err != nil {
		t.Error(err)
	}
}

// A connection that waits does not replace one whose response is still on its way, unless that client stalls.
func TestResponseIsNotCutOff(t *testing.T) {
	bubbletest.Test(t, func(t *testing.T) {
		ln := pipes{make(chan net.Conn), make(chan struct{})}
		srv := &http.Server{Handler: http.NotFoundHandler()}
		go func() { _ = newConnLimit(ln, 1).serve(srv, nil) }()
		defer srv.Close()
		ask := func() net.Conn {
			c, far := net.Pipe()
			ln.conns <- far
			go func() { _, _ = io.WriteString(c, "GET / HTTP/1.1\r\nHost: d\r\n\r\n") }()
			synctest.Wait()
			return c
		}
		answered := func(who string, c net.Conn) {
			defer c.Close()
			if _, err := http.ReadResponse(bufio.NewReader(c), nil); err != nil {
				t.Errorf("%s: %v", who, err)
			}
		}
		first, stalling := ask(), ask()
		defer stalling.Close()
		answered("before one that waits", first)
		synctest.Wait()
		answered("after one that does not read", ask())
	})
}

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }
