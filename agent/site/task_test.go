package site

import (
	"bufio"
	"bytes"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/internal/testing/polltest"
)

// listenAs has the only task be reached at another address.
func (n *node) listenAs(addr string) {
	n.task("s", "t", nil)
	n.mu.Lock()
	defer n.mu.Unlock()
	n.tasks[netip.AddrFrom4([4]byte{10, 0, 0, 1})] = addr
}

// rawTask adds the only task. It calls answer with each request of a connection, until that returns false.
func (n *node) rawTask(answer func(c net.Conn, r *http.Request) bool) {
	n.listenAs(n.listen(func(c net.Conn) {
		defer c.Close()
		for from := bufio.NewReader(c); ; {
			if r, err := http.ReadRequest(from); err != nil || !answer(c, r) {
				return
			}
		}
	}))
}

const answerOK = "HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok"

// TestKeptConnectionsRepeatNothing: a request that breaks its connection is not tried on each idle one.
func TestKeptConnectionsRepeatNothing(t *testing.T) {
	for method, want := range map[string]int32{"GET": 2, "POST": 1} {
		n := newNode(t)
		n.sites("s", "a.test:80")
		var crashes atomic.Int32
		var all, clients sync.WaitGroup
		n.task("s", "t", func(_ http.ResponseWriter, r *http.Request) {
			if r.URL.Path == "/crash" {
				crashes.Add(1)
				panic(http.ErrAbortHandler)
			} else if r.URL.Path == "/together" {
				all.Done()
				all.Wait()
			}
		})
		all.Add(30)
		for range 30 {
			clients.Go(func() { n.want("200 ", "https://a.test/together") })
		}
		clients.Wait()
		n.want("200 ", "https://a.test/")
		got := n.do(method, "https://a.test/crash", nil, "Idempotency-Key", "1")
		if runs := crashes.Load(); got != "502 502 Bad Gateway" || runs < want || runs > 2*want-1 {
			t.Errorf("%s: %q, and the handler ran %d times", method, got, runs)
		}
	}
}

// TestConnectionIsNotReused: no request meets the end of a connection, or bytes that belong to no response.
func TestConnectionIsNotReused(t *testing.T) {
	for name, answer := range map[string]func(c net.Conn) bool{
		"closed without notice": func(c net.Conn) bool { io.WriteString(c, answerOK); return false },
		"a second response": func(c net.Conn) bool {
			io.WriteString(c, answerOK+"HTTP/1.1 200 OK\r\nContent-Length: 5\r\n\r\nother")
			return true
		},
		"a body that is too long": func(c net.Conn) bool { io.WriteString(c, answerOK+"\n"); return true },
	} {
		t.Run(name, func(t *testing.T) {
			n := newNode(t)
			n.sites("s", "a.test:80")
			n.rawTask(func(c net.Conn, r *http.Request) bool { io.Copy(io.Discard, r.Body); return answer(c) })
			for range 100 {
				if got := n.do("POST", "https://a.test/", strings.NewReader("x")); got != "200 ok" {
					t.Fatal(got)
				}
				n.want("200 ok", "https://a.test/")
			}
		})
	}
	t.Run("bytes that arrive while it is idle", func(t *testing.T) {
		n, conns := newNode(t), make(chan net.Conn, 2)
		n.sites("s", "a.test:80")
		n.rawTask(func(c net.Conn, _ *http.Request) bool { io.WriteString(c, answerOK); conns <- c; return true })
		n.want("200 ok", "https://a.test/")
		io.WriteString(<-conns, "HTTP/1.1 408 Request Timeout\r\nContent-Length: 0\r\n\r\n")
		n.want("200 ok", "https://a.test/")
	})
}

func TestPostsShareAConnection(t *testing.T) {
	t.Parallel()
	n := newNode(t)
	n.sites("s", "a.test:80")
	n.task("s", "t", func(w http.ResponseWriter, r *http.Request) { io.WriteString(w, r.RemoteAddr) })
	post := func() string { return n.do("POST", "https://a.test/", strings.NewReader("x")) }
	polltest.Within(t, patience, "two POSTs on one connection", func() bool { first := post(); return post() == first })
}

func TestBadResponses(t *testing.T) {
	for _, text := range []string{
		"", "SSH-2.0\r\n", "HTTP/1.1 099 Low\r\n\r\n",
		"HTTP/1.1 200 OK\r\nContent-Length: 1\r\nContent-Length: 2\r\n\r\n",
		"HTTP/1.1 200 OK\r\nLong: " + strings.Repeat("x", 2<<20) + "\r\n\r\n",
		strings.Repeat("HTTP/1.1 100 Continue\r\n\r\n", 100_000) + answerOK,
	} {
		n := newNode(t)
		n.sites("s", "a.test:80")
		n.rawTask(func(c net.Conn, _ *http.Request) bool { io.WriteString(c, text); return false })
		if got := n.do("DELETE", "https://a.test/", nil); got != "502 502 Bad Gateway" {
			t.Errorf("%.40q: %.40q", text, got)
		}
	}
}

// TestRefusedUpload: a task can answer before the body, and decides whether a client that asks sends it.
func TestRefusedUpload(t *testing.T) {
	t.Parallel()
	n := newNode(t)
	n.sites("s", "a.test:80,http")
	n.task("s", "t", func(w http.ResponseWriter, r *http.Request) {
		if r.ContentLength > 4 {
			http.Error(w, "too large", http.StatusRequestEntityTooLarge)
			return
		}
		w.WriteHeader(http.StatusEarlyHints)
		says("s")(w, r)
	})
	const put = "PUT / HTTP/1.1\r\nHost: a.test\r\n%sContent-Length: %d\r\n\r\n"
	for _, expect := range []string{"", "Expect: 100-continue\r\n"} {
		if got := status(n.raw(1, fmt.Sprintf(put, expect, 1<<30))); got != http.StatusRequestEntityTooLarge {
			t.Errorf("with %q the first answer is %d", expect, got)
		}
	}
	c := n.raw(1, fmt.Sprintf(put, "Expect: 100-continue\r\n", 4))
	from := bufio.NewReader(c)
	for _, want := range []int{http.StatusEarlyHints, http.StatusContinue, http.StatusOK} {
		resp, err := http.ReadResponse(from, nil)
		if err != nil || resp.StatusCode != want {
			t.Fatalf("got %v, %v; want %d", resp, err, want)
		} else if want == http.StatusContinue {
			io.WriteString(c, "body")
		}
	}
}

// TestParallelUploads: uploads that wait for a task do not starve the one that it reads.
func TestParallelUploads(t *testing.T) {
	const uploads = 20
	n := newNode(t)
	n.client = n.newClient(true)
	n.sites("s", "a.test:80")
	var all, clients sync.WaitGroup
	var worker sync.Mutex
	n.task("s", "t", func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodPost {
			all.Done()
			all.Wait()
		}
		worker.Lock()
		defer worker.Unlock()
		size, _ := io.Copy(io.Discard, r.Body)
		fmt.Fprint(w, size)
	})
	n.want("200 0", "https://a.test/")
	all.Add(uploads)
	data := make([]byte, 8<<20)
	for range uploads {
		clients.Go(func() {
			if got := n.do("POST", "https://a.test/", bytes.NewReader(data)); got != fmt.Sprint("200 ", len(data)) {
				t.Error(got)
			}
		})
	}
	clients.Wait()
}

type zeros struct{}

func (zeros) Read(p []byte) (int, error) { return len(p), nil }

func TestParkedUploads(t *testing.T) {
	t.Parallel()
	for waitsFor, options := range map[string]string{
		"a task": "", "a task of gRPC": ",h2c", "a login": ",h2c,auth-url=https://login.test/",
	} {
		t.Run(waitsFor, func(t *testing.T) {
			t.Parallel()
			n := newNodeWithin(t, 2<<20)
			n.client = n.newClient(true)
			n.sites("s", "login.test:80 a.test:80"+options)
			proceed, answers := make(chan struct{}), make(chan string)
			n.task("s", "t", func(_ http.ResponseWriter, r *http.Request) { <-proceed; io.Copy(io.Discard, r.Body) })
			for range 2 {
				go func() { answers <- n.do("POST", "https://a.test/", io.LimitReader(zeros{}, 32<<20)) }()
			}
			first := <-answers
			close(proceed)
			if second := <-answers; first != "503 503 Service Unavailable" || second != "200 " {
				t.Errorf("got %q and %q", first, second)
			}
		})
	}
}

func TestTimeout(t *testing.T) {
	const limit = 500 * time.Millisecond
	// hang returns the number of the requests that the task has got.
	hang := func(t *testing.T, n *node, options string) *atomic.Int32 {
		n.sites("s", fmt.Sprintf("a.test:80,timeout=%v%s", limit, options))
		var got atomic.Int32
		n.task("s", "t", func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path == "/hangs" {
				got.Add(1)
				<-t.Context().Done()
				return
			}
			io.Copy(w, r.Body)
			http.NewResponseController(w).Flush()
			<-time.After(2 * limit)
			io.WriteString(w, " end")
		})
		const late = "504 504 Gateway Timeout"
		n.want(late, "https://a.test/hangs")
		if answer := n.do("PUT", "https://a.test/hangs", io.LimitReader(zeros{}, 1<<30)); answer != late {
			t.Errorf("a body that the task does not read: %s", answer)
		}
		return &got
	}
	for _, options := range []string{"", ",h2c"} {
		t.Run("sockets"+options, func(t *testing.T) {
			t.Parallel()
			hang(t, newNode(t), options)
		})
		t.Run("bubble"+options, func(t *testing.T) {
			inBubble(t, func(*limits) {}, func(t *testing.T, n *node) {
				if got := hang(t, n, options).Load(); got != 2 {
					t.Errorf("2 requests have arrived %d times", got)
				}
				body, w := io.Pipe()
				time.AfterFunc(2*limit, func() { io.WriteString(w, "begin"); w.Close() })
				if got := n.do("POST", "https://a.test/", body); got != "200 begin end" {
					t.Errorf("a slow client of a slow response gets %q", got)
				}
			})
		})
	}
}

func TestTaskWithTLS(t *testing.T) {
	n := newNode(t)
	n.client = n.newClient(true)
	n.sites("s", "a.test:443,tls b.test:443,tls")
	s := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprint(w, r.Proto, " ", r.TLS.ServerName, " ", r.RemoteAddr)
	}))
	s.EnableHTTP2 = true
	s.StartTLS()
	t.Cleanup(s.Close)
	n.listenAs(s.Listener.Addr().String())
	for _, host := range []string{"a.test", "b.test", "a.test"} {
		get := func() string { return n.do("GET", "https://"+host, nil) }
		if got := get(); !strings.HasPrefix(got, "200 HTTP/1.1 "+host) {
			t.Error(got)
		}
		polltest.Within(t, patience, "a kept connection", func() bool { first := get(); return get() == first })
	}
	got := n.do("POST", "https://a.test/", strings.NewReader("x"), "Content-Type", "application/grpc+proto")
	if !strings.HasPrefix(got, "200 HTTP/2.0 a.test") {
		t.Errorf("gRPC: %s", got)
	}
}

// TestRequestLine: HTTP/2 has no request line, and so allows what would break the task's.
func TestRequestLine(t *testing.T) {
	n := newNode(t)
	n.sites("s", "a.test:80")
	n.rawTask(func(_ net.Conn, r *http.Request) bool { t.Errorf("the task gets %s", r.RequestURI); return false })
	for _, line := range [][2]string{{"GET /admin?", "/"}, {"GET", "/?a b"}} {
		f := openStreams(t, n, 0)
		var block bytes.Buffer
		for _, h := range [][2]string{
			{":method", line[0]}, {":scheme", "https"}, {":authority", "a.test"}, {":path", line[1]},
		} {
			hpack.NewEncoder(&block).WriteField(hpack.HeaderField{Name: h[0], Value: h[1], Sensitive: true})
		}
		f.WriteHeaders(http2.HeadersFrameParam{
			StreamID: 1, BlockFragment: block.Bytes(), EndStream: true, EndHeaders: true,
		})
		f.ReadMetaHeaders = hpack.NewDecoder(4096, nil)
		for {
			frame, err := f.ReadFrame()
			if err != nil {
				t.Fatal(err)
			}
			if h, ok := frame.(*http2.MetaHeadersFrame); ok {
				if got := h.PseudoValue("status"); got != "400" {
					t.Errorf("%q gets %s", line, got)
				}
				break
			}
		}
	}
}

func TestCausesOfErrors(t *testing.T) {
	t.Parallel()
	n := newNode(t)
	n.sites("s", "task.test:80 handshake.test:80,tls timeout.test:80,timeout=1ms none.test:80 "+
		"auth.test:80,auth-url=https://login.test/")
	n.sites("login", "login.test:80")
	n.task("s", "t", func(w http.ResponseWriter, r *http.Request) {
		switch r.Host {
		case "timeout.test":
			hangs(w, r)
		case "none.test":
			panic(http.ErrAbortHandler)
		}
		w.WriteHeader(http.StatusInternalServerError)
	})
	want := map[string]string{
		"task.test": api.CauseTask, "handshake.test": api.CauseHandshake, "timeout.test": api.CauseTimeout,
		"none.test": api.CauseNoAnswer, "auth.test": api.CauseAuth,
	}
	got := map[string]string{}
	for host := range want {
		n.do("DELETE", "https://"+host, nil)
	}
	for _, c := range n.Counts() {
		got[c.Route] = c.Cause
	}
	if !maps.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}
