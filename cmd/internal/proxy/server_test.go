package proxy

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/meshswarm/meshswarm/cmd/internal/command"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

type fixture struct {
	addr  string
	dials atomic.Int32
	// stop ends the proxy, and returns what it has printed.
	stop func() string
}

// start runs a proxy into a network in which all names but "none" lead to a web server that repeats the request.
func start(t *testing.T) *fixture {
	site := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		fmt.Fprintf(w, "%s %s %s%s", r.Host, r.RequestURI, body, r.Header.Get("Proxy-Authorization"))
	}))
	t.Cleanup(site.Close)
	ln, err := net.Listen("tcp4", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	f := &fixture{addr: ln.Addr().String()}
	var log bytes.Buffer
	s := newServer(func(_ context.Context, addr string) (net.Conn, error) {
		f.dials.Add(1)
		if strings.HasPrefix(addr, "none") {
			return nil, &dialError{replyNoHost, "no such name"}
		}
		return net.Dial("tcp", site.Listener.Addr().String())
	}, &log)
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		if err := s.run(ctx, ln); err != nil {
			t.Error(err)
		}
	}()
	f.stop = func() string { cancel(); <-ended; return log.String() }
	t.Cleanup(func() { f.stop() })
	return f
}

func (f *fixture) open(t *testing.T) net.Conn {
	c, err := net.Dial("tcp", f.addr)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	_ = c.SetDeadline(time.Now().Add(time.Minute))
	return c
}

// say sends a text, after a SOCKS greeting if it is a SOCKS request, and returns all answers.
func (f *fixture) say(t *testing.T, socks bool, text string) string {
	c := f.open(t)
	if socks {
		_, _ = io.WriteString(c, "\x05\x02\x02\x00")
		if got, err := readBytes(c, 2); string(got) != "\x05\x00" {
			t.Fatalf("%q, %v", got, err)
		}
	}
	_, _ = io.WriteString(c, text)
	if !strings.HasPrefix(text, "GET") { // net/http takes a half-close for the client's end
		command.CloseWrite(c)
	}
	answer, err := io.ReadAll(c)
	if errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("%q: the connection stays open", text)
	}
	return string(answer)
}

func TestProtocols(t *testing.T) {
	f := start(t)
	const get = "GET /x HTTP/1.0\r\nHost: h\r\n\r\n"
	for _, c := range []struct {
		name, send, begins, ends string
	}{
		{"a name", "\x05\x01\x00\x03\x03web\x00\x50" + get, socksReply(replyOK), "h /x "},
		{"an address", "\x05\x01\x00\x01\x0a\x00\x00\x01\x00\x50" + get, socksReply(replyOK), "h /x "},
		{"an unknown name", "\x05\x01\x00\x03\x05none\n\x00\x50", socksReply(replyNoHost), ""},
		{"the same again", "\x05\x01\x00\x03\x05none\n\x00\x50", socksReply(replyNoHost), ""},
		{"BIND", "\x05\x02\x00\x03\x03web\x00\x50", socksReply(replyCommand), ""},
		{"another kind of address", "\x05\x01\x00\x09", socksReply(replyOther), ""},
		{"CONNECT", "CONNECT web:80 HTTP/1.1\r\nHost: web:80\r\n\r\n" + get, "HTTP/1.1 200 OK\r\n\r\nHTTP", "h /x "},
		{"CONNECT fails", "CONNECT none:1 HTTP/1.0\r\n\r\n", "HTTP/1.0 502", "none:1: no such name\n"},
		{"a request fails", "GET http://none/ HTTP/1.0\r\n\r\n", "HTTP/1.0 502", "proxy: none:80: no such name\n"},
	} {
		got := f.say(t, c.send[0] == socksVersion, c.send)
		if !strings.HasPrefix(got, c.begins) || !strings.HasSuffix(got, c.ends) {
			t.Errorf("%s: %q", c.name, got)
		}
	}
	// One connection to the proxy serves several hosts.
	transport := &http.Transport{Proxy: http.ProxyURL(&url.URL{Host: f.addr, User: url.User("ada")})}
	defer transport.CloseIdleConnections()
	for _, host := range []string{"web", "api:8080"} {
		answer, err := (&http.Client{Transport: transport}).Post("http://"+host+"/a?b;c", "", strings.NewReader("sent"))
		if err != nil {
			t.Fatal(err)
		}
		if got, _ := io.ReadAll(answer.Body); string(got) != host+" /a?b;c sent" {
			t.Errorf("%s: %q", host, got)
		}
		answer.Body.Close()
	}
	f.open(t) // it must not keep the proxy from ending
	if log := f.stop(); !strings.HasPrefix(log, `none\n:80: no such name`+"\n") || !strings.Contains(log, "none:1: ") {
		t.Errorf("it has printed:\n%s", log)
	}
}

// TestPagesAreRefused: nothing that a page can make a browser send to the port opens a connection.
func TestPagesAreRefused(t *testing.T) {
	f := start(t)
	const inner = "GET http://web/ HTTP/1.1\r\nHost: web\r\n\r\n"
	for _, text := range []string{
		"GET / HTTP/1.1\r\nHost: web\r\n\r\n",
		"GET //web/ HTTP/1.1\r\nHost: " + f.addr + "\r\n\r\n",
		"GET /http://web/ HTTP/1.1\r\nHost: web\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n" + inner,
		fmt.Sprintf("POST / HTTP/1.1\r\nHost: web\r\nContent-Length: %d\r\n\r\n%s", len(inner), inner),
		"\x05\x01\x00\x05\x01\x00\x03\x03web\x00\x50" + inner,
		"\x16\x03\x01\x00\x30\r\n" + inner,
	} {
		got := f.say(t, false, text)
		if (got != "" && !strings.HasPrefix(got, "HTTP/1.1 400")) || f.dials.Load() > 0 {
			t.Fatalf("%q: %q, %d connections", text, got, f.dials.Load())
		}
	}
}

func TestClientLimit(t *testing.T) {
	f := start(t)
	connect := func(c net.Conn) error {
		_, _ = io.WriteString(c, "CONNECT web:80 HTTP/1.0\r\n\r\n")
		_, err := bufio.NewReader(c).ReadString('\n')
		return err
	}
	var last net.Conn
	for range maxClients {
		last = f.open(t)
		if connect(last) != nil {
			t.Fatal("a client below the limit is not served")
		}
	}
	waiting := f.open(t)
	_ = waiting.SetReadDeadline(time.Now().Add(100 * time.Millisecond))
	if connect(waiting) == nil {
		t.Fatal("a client above the limit is served")
	}
	last.Close()
	_ = waiting.SetReadDeadline(time.Now().Add(time.Minute))
	if _, err := readBytes(waiting, 1); err != nil {
		t.Errorf("after another has left: %v", err)
	}
}

func FuzzReadRequest(f *testing.F) {
	f.Add([]byte("\x05\x01\x00\x03\x03web\x00\x50"))
	f.Add([]byte("\x05\x01\x00\x04" + strings.Repeat("\xfd", 18)))
	f.Fuzz(func(t *testing.T, b []byte) {
		addr, err := readRequest(bufio.NewReader(bytes.NewReader(b)))
		if err == nil && (b[1] != socksConnect || len(addr) > 255+len("[]:65535")) {
			t.Errorf("%q", addr)
		}
	})
}
