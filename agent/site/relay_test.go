package site

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"
)

// TestHopByHopHeaders: what belongs to one connection passes in neither direction, and nothing is added.
func TestHopByHopHeaders(t *testing.T) {
	t.Parallel()
	n := newNode(t)
	n.sites("s", "a.test:80,http")
	n.rawTask(func(c net.Conn, r *http.Request) bool {
		for name := range r.Header {
			if aboutClient(name) || name == "Content-Length" {
				delete(r.Header, name)
			}
		}
		text := fmt.Sprint(r.Host, r.RequestURI, " ", r.Header)
		fmt.Fprintf(c, "HTTP/1.1 200 OK\r\nConnection: a\r\nA: 1\r\nKeep-Alive: 1\r\nB: 1\r\nB: 2\r\nDate: now\r\n"+
			"Content-Length: %d\r\n\r\n%s", len(text), text)
		return true
	})
	for _, method := range []string{"GET", "POST"} {
		c := n.raw(1, method+" /a%2Fb?c=%zz HTTP/1.1\r\nHost: a.test\r\nConnection: keep-alive, a\r\nA: 1\r\nB: 1\r\n"+
			"B: 2\r\nProxy-Authorization: x\r\nUpgrade: x\r\nTE: gzip, trailers\r\n\r\n")
		resp, err := http.ReadResponse(bufio.NewReader(c), nil)
		if err != nil {
			t.Fatal(err)
		}
		text, _ := io.ReadAll(resp.Body)
		delete(resp.Header, "Content-Length")
		const want = "a.test/a%2Fb?c=%zz map[B:[1 2] Te:[trailers]] map[B:[1 2] Date:[now]]"
		if got := fmt.Sprint(string(text), " ", resp.Header); got != want {
			t.Errorf("%s: got %s, want %s", method, got, want)
		}
	}
}

// TestStreamedResponse: the header and each piece arrive before the next is sent, and the trailers at the end.
func TestStreamedResponse(t *testing.T) {
	t.Parallel()
	for _, options := range []string{"", ",h2c"} {
		for _, h2 := range []bool{false, true} {
			n, next := newNode(t), make(chan string)
			n.sites("s", "a.test:80"+options)
			n.task("s", "t", func(w http.ResponseWriter, _ *http.Request) {
				w.Header().Set("Trailer", "Announced")
				http.NewResponseController(w).Flush()
				for piece := range next {
					io.WriteString(w, piece)
					http.NewResponseController(w).Flush()
				}
				w.Header().Set("Announced", "1")
				w.Header().Set(http.TrailerPrefix+"Other", "2")
			})
			resp, err := n.newClient(h2).Get("https://a.test/")
			if err != nil {
				close(next)
				t.Fatal(err)
			}
			from := bufio.NewReader(resp.Body)
			for _, piece := range []string{"one\n", "two\n"} {
				next <- piece
				if got, err := from.ReadString('\n'); got != piece {
					t.Errorf("got %q: %v", got, err)
				}
			}
			close(next)
			if _, err := io.ReadAll(from); err != nil || fmt.Sprint(resp.Trailer) != "map[Announced:[1] Other:[2]]" {
				t.Errorf("%q and %s: the trailers are %v: %v", options, resp.Proto, resp.Trailer, err)
			}
		}
	}
}

func TestBrokenResponse(t *testing.T) {
	t.Parallel()
	for _, rest := range []string{"Content-Length: 9\r\n\r\nhalf", "Transfer-Encoding: chunked\r\n\r\n4\r\nhalf\r\n"} {
		n := newNode(t)
		n.sites("s", "a.test:80")
		n.rawTask(func(c net.Conn, _ *http.Request) bool {
			io.WriteString(c, "HTTP/1.1 200 OK\r\n"+rest)
			return false
		})
		for _, h2 := range []bool{false, true} {
			n.client = n.newClient(h2)
			if got := n.do("GET", "https://a.test/", nil); strings.HasPrefix(got, "200") {
				t.Errorf("%q arrives as a whole response: %s", rest, got)
			}
		}
	}
}

func TestTunnel(t *testing.T) {
	t.Parallel()
	n := newNode(t)
	n.sites("s", "a.test:80,http")
	n.rawTask(func(c net.Conn, _ *http.Request) bool {
		io.WriteString(c, "HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: echo\r\n\r\nfirst ")
		io.CopyN(c, c, int64(len("early")))
		return false
	})
	const upgrade = "GET / HTTP/1.1\r\nHost: a.test\r\nConnection: keep-alive, Upgrade\r\nUpgrade: %s\r\n\r\n%s"
	got := untilClosed(t, n.raw(1, fmt.Sprintf(upgrade, "Echo", "early")))
	if !strings.HasPrefix(got, "HTTP/1.1 101 ") || !strings.HasSuffix(got, "Upgrade: echo\r\n\r\nfirst early") {
		t.Errorf("got %q", got)
	}
	for _, request := range []string{get, fmt.Sprintf(upgrade, "other", "")} {
		if got := status(n.raw(1, request)); got != http.StatusBadGateway {
			t.Errorf("a protocol that the client has not asked for: status %d", got)
		}
	}
}

// TestTaskEndsStreamFirst: a client whose body is still open learns of the end, as in a bidirectional stream of gRPC.
func TestTaskEndsStreamFirst(t *testing.T) {
	t.Parallel()
	n := newNode(t)
	n.sites("s", "a.test:80,h2c")
	n.task("s", "t", func(w http.ResponseWriter, r *http.Request) {
		r.Body.Read(make([]byte, 1))
		if r.URL.Path == "/crash" {
			panic(http.ErrAbortHandler)
		}
		io.WriteString(w, "done")
		http.NewResponseController(w).Flush()
	})
	for _, c := range []struct {
		h2         bool
		path, want string
	}{{true, "/", "200 done"}, {true, "/crash", "502 502 Bad Gateway"}, {false, "/", "200 done"}} {
		t.Run(fmt.Sprint(c.h2, c.path), func(t *testing.T) {
			body, more := io.Pipe()
			defer more.Close()
			defer time.AfterFunc(patience, func() { more.CloseWithError(errTimeout) }).Stop()
			go io.WriteString(more, "x")
			n.client = n.newClient(c.h2)
			if got := n.do("POST", "https://a.test"+c.path, body); got != c.want {
				t.Errorf("got %q, want %q", got, c.want)
			}
		})
	}
}

// TestStallAfterAnswer: the rest of a body that the task has not waited for has a time limit, too.
func TestStallAfterAnswer(t *testing.T) {
	t.Parallel()
	n := newNode(t, func(l *limits) { l.stall = time.Second })
	n.sites("s", "a.test:80,http")
	n.task("s", "t", func(w http.ResponseWriter, r *http.Request) {
		r.Body.Read(make([]byte, 1))
		w.Header().Set("Connection", "close")
		w.WriteHeader(http.StatusForbidden)
	})
	untilClosed(t, n.raw(1, "POST / HTTP/1.1\r\nHost: a.test\r\nContent-Length: 9\r\n\r\nx"))
}

// TestTunnelWithinBody: the body and the tunnel must not both read from the client.
func TestTunnelWithinBody(t *testing.T) {
	t.Parallel()
	n := newNode(t)
	n.sites("s", "a.test:80,http")
	n.task("s", "t", func(w http.ResponseWriter, r *http.Request) {
		io.CopyN(io.Discard, r.Body, 2)
		c, _, _ := http.NewResponseController(w).Hijack()
		defer c.Close()
		io.WriteString(c, "HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: tcp\r\n\r\n")
	})
	const upgrade = "POST / HTTP/1.1\r\nHost: a.test\r\nConnection: Upgrade\r\nUpgrade: tcp\r\n" +
		"Content-Length: %d\r\n\r\n{}"
	for length, want := range map[int]int{2: http.StatusSwitchingProtocols, 9: http.StatusBadGateway} {
		if got := status(n.raw(1, fmt.Sprintf(upgrade, length))); got != want {
			t.Errorf("2 of %d bytes: status %d, want %d", length, got, want)
		}
	}
}
