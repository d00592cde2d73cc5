package site

import (
	"bufio"
	"errors"
	"io"
	"net"
	"net/http"
	"net/netip"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"

	"github.com/meshswarm/meshswarm/internal/budget"
	"github.com/meshswarm/meshswarm/internal/testing/polltest"
)

const (
	brief = 200 * time.Millisecond
	get   = "GET / HTTP/1.1\r\nHost: a.test\r\n\r\n"
)

// untilClosed returns what the Server sends before it closes a connection.
func untilClosed(t *testing.T, c net.Conn) string {
	t.Helper()
	c.SetDeadline(time.Now().Add(patience))
	text, err := io.ReadAll(c)
	if errors.Is(err, os.ErrDeadlineExceeded) {
		t.Fatalf("the connection stays open after %q", text)
	}
	return string(text)
}

func status(c net.Conn) int {
	resp, err := http.ReadResponse(bufio.NewReader(c), nil)
	if err != nil {
		return 0
	}
	return resp.StatusCode
}

func TestLargeHeader(t *testing.T) {
	n := newNode(t)
	n.sites("s", "a.test:80,http")
	n.task("s", "t", says("s"))
	n.want("200 s /", "http://a.test/", "Cookie", strings.Repeat("x", 60<<10))
	c := n.raw(1, "GET / HTTP/1.1\r\nHost: a.test\r\nCookie: "+strings.Repeat("x", 80<<10)+"\r\n\r\n")
	if got := status(c); got != http.StatusRequestHeaderFieldsTooLarge {
		t.Errorf("got %d", got)
	}
}

func TestSlowHeader(t *testing.T) {
	n := newNode(t, func(l *limits) { l.header, l.idle = brief, brief })
	silent, err := net.Dial("tcp", n.https)
	if err != nil {
		t.Fatal(err)
	}
	defer silent.Close()
	for _, c := range []net.Conn{silent, n.raw(1, ""), n.raw(1, "GET / HTTP/1.1\r\nHost:"), n.raw(1, get)} {
		untilClosed(t, c)
	}
}

func TestStalledBody(t *testing.T) {
	inBubble(t, func(l *limits) { l.stall = brief }, func(t *testing.T, n *node) {
		n.sites("s", "a.test:80,http")
		n.task("s", "t", says("s"))
		for _, host := range []string{"a.test", "unknown.test"} {
			untilClosed(t, n.raw(1, "POST / HTTP/1.1\r\nHost: "+host+"\r\nContent-Length: 9\r\n\r\nx"))
		}
		n.client = n.newClient(true)
		body, w := io.Pipe()
		defer w.Close()
		n.do("POST", "https://a.test/", body)
		polltest.Within(t, patience, "no request is left", func() bool { return n.handlers.Load() == 0 })
		if c := n.Counts(); len(c) != 1 || c[0].Requests() != 2 || c[0].Errors != 0 {
			t.Errorf("the client's fault counts as %+v", c)
		}
	})
}

// TestStalledReader: a client that takes nothing of a response loses it, also if it only withholds the window of
// HTTP/2.
func TestStalledReader(t *testing.T) {
	inBubble(t, func(l *limits) { l.stall = brief }, func(t *testing.T, n *node) {
		n.sites("s", "a.test:80,http")
		ended := make(chan struct{})
		n.task("s", "t", func(w http.ResponseWriter, _ *http.Request) {
			for chunk, err := make([]byte, 64<<10), error(nil); err == nil; {
				_, err = w.Write(chunk)
			}
			ended <- struct{}{}
		})
		n.raw(1, get)
		openStreams(t, n, 1)
		for range 2 {
			select {
			case <-ended:
			case <-time.After(patience):
				t.Fatal("the response goes on")
			}
		}
	})
}

// TestPauseIsNoStall: a task may take longer than a client may.
func TestPauseIsNoStall(t *testing.T) {
	const stall = time.Second
	inBubble(t, func(l *limits) { l.stall = stall }, func(t *testing.T, n *node) {
		n.sites("s", "a.test:80")
		n.task("s", "t", func(w http.ResponseWriter, r *http.Request) {
			io.Copy(w, r.Body)
			http.NewResponseController(w).Flush()
			<-time.After(2 * stall)
			io.WriteString(w, " end")
		})
		answers := make(chan string)
		for _, h2 := range []bool{false, true} {
			other := &node{client: n.newClient(h2)}
			go func() { answers <- other.do("POST", "https://a.test/", strings.NewReader("begin")) }()
		}
		for range 2 {
			if got := <-answers; got != "200 begin end" {
				t.Error(got)
			}
		}
	})
}

// openStreams opens streams of HTTP/2 whatever the Server's settings say.
func openStreams(t *testing.T, n *node, count int) *http2.Framer {
	c, err := n.connectTLS(t.Context(), "h2")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.NetConn().Close() })
	c.SetDeadline(time.Now().Add(patience))
	io.WriteString(c, http2.ClientPreface)
	f := http2.NewFramer(c, c)
	f.WriteSettings()
	var block strings.Builder
	for _, h := range [][2]string{{":method", "GET"}, {":scheme", "https"}, {":authority", "a.test"}, {":path", "/"}} {
		hpack.NewEncoder(&block).WriteField(hpack.HeaderField{Name: h[0], Value: h[1], Sensitive: true})
	}
	for i := range uint32(count) {
		f.WriteHeaders(http2.HeadersFrameParam{
			StreamID: 2*i + 1, BlockFragment: []byte(block.String()), EndStream: true, EndHeaders: true,
		})
	}
	return f
}

func hangs(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() }

func TestStreamLimit(t *testing.T) {
	n := newNode(t)
	n.sites("s", "a.test:80")
	n.task("s", "t", hangs)
	for f := openStreams(t, n, defaultLimits.streams+1); ; {
		frame, err := f.ReadFrame()
		if err != nil {
			t.Fatal(err)
		}
		if reset, ok := frame.(*http2.RSTStreamFrame); ok {
			if want := uint32(2*defaultLimits.streams + 1); reset.StreamID != want {
				t.Errorf("stream %d is refused, want %d", reset.StreamID, want)
			}
			return
		}
	}
}

// TestConnectionLimits: one address gets only its share of the descriptors. Silent connections make room, those with
// requests stay.
func TestConnectionLimits(t *testing.T) {
	const spare, share = 48, 28 // two thirds of seven eighths
	b := budget.ForMemory(0)
	b.SetAside(b.FreeFiles() - spare)
	n := startNode(t, nil, b, func(l *limits) { l.header = time.Hour })
	n.sites("s", "a.test:80,http")
	n.task("s", "t", hangs)
	has := func(conns int, requests int64) {
		t.Helper()
		polltest.Within(t, patience, "the connections are counted", func() bool {
			return n.Connections() == conns && n.handlers.Load() == requests
		})
	}
	n.raw(2, get)
	has(1, 1)
	n.raw(1, get)
	has(2, 2)
	silent := 0
	for ; b.Lack(budget.Claim{Client: netip.MustParseAddr("127.0.0.1"), Files: 1}) == ""; silent++ {
		n.raw(1, "")
		has(3+silent, 2)
	}
	if silent < share-2 || silent > share {
		t.Errorf("one address has got %d connections", silent)
	}
	untilClosed(t, n.raw(1, ""))
	b.SetAside(b.FreeFiles() - 1)
	polltest.Within(t, patience, "a new client is served", func() bool { // each attempt closes some
		n.raw(3, get)
		return n.handlers.Load() > 2
	})
	if n.Connections() >= 2+silent {
		t.Errorf("%d connections are open", n.Connections())
	}
}

// Run returns only after the handlers, which write the log.
func TestRunWaitsForHandlers(t *testing.T) {
	inBubble(t, func(*limits) {}, func(t *testing.T, n *node) {
		const slowly = handlerPatience / 2
		n.cfg.Keys = slowTokens{n, slowly}
		n.raw(1, "GET "+challengePath+"known HTTP/1.1\r\nHost: a.test\r\n\r\n")
		synctest.Wait()
		began := time.Now()
		n.stop()
		if took := time.Since(began); took < slowly || took >= handlerPatience {
			t.Errorf("Run has returned after %v, the handler after %v", took, slowly)
		}
	})
}

// slowTokens delays the handler of a challenge, whatever happens to its request.
type slowTokens struct {
	*node
	delay time.Duration
}

func (k slowTokens) Token(host, token string) (string, bool) {
	<-time.After(k.delay)
	return k.node.Token(host, token)
}
