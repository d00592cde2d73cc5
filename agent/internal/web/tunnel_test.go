package web

import (
	"bufio"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/integration/bubbletest"
)

const switched = "HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: tcp\r\n\r\n"

// sendAndHalfClose opens a tunnel, sends a text, closes its half, and returns all that it gets then.
func sendAndHalfClose(t *testing.T, c net.Conn, text string) string {
	t.Helper()
	c.SetDeadline(time.Now().Add(patience))
	io.WriteString(c, "GET / HTTP/1.1\r\nHost: a.test\r\nConnection: Upgrade\r\nUpgrade: tcp\r\n\r\n")
	from := bufio.NewReader(c)
	if resp, err := http.ReadResponse(from, nil); err != nil || resp.StatusCode != http.StatusSwitchingProtocols {
		t.Fatalf("got %v, %v", resp, err)
	}
	io.WriteString(c, text)
	if err := closeWrite(c); err != nil {
		t.Fatal(err)
	}
	answer, err := io.ReadAll(from)
	if err != nil {
		t.Errorf("after %q: %v", answer, err)
	}
	return string(answer)
}

// TestTunnelHalfClose: a task can answer after the end of the client's input.
func TestTunnelHalfClose(t *testing.T) {
	t.Parallel()
	for _, option := range []string{"", ",tls"} {
		n := newNode(t)
		n.sites("s", "a.test:80,http"+option)
		n.listenAs(n.listen(func(c net.Conn) {
			if option != "" {
				c = tls.Server(c, &tls.Config{Certificates: []tls.Certificate{n.cert}})
			}
			defer c.Close()
			if _, err := http.ReadRequest(bufio.NewReader(c)); err == nil {
				io.WriteString(c, switched)
				text, err := io.ReadAll(c)
				fmt.Fprint(c, strings.ToUpper(string(text)), " ", err)
			}
		}))
		secure, err := n.connectTLS(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		defer secure.Close()
		for _, c := range []net.Conn{n.raw(1, ""), secure} {
			if got := sendAndHalfClose(t, c, "input"); got != "INPUT <nil>" {
				t.Errorf("%T to a site%s: got %q", c, option, got)
			}
		}
	}
}

// TestHalfClosedTunnelEnds: a task that ignores the end does not keep the tunnel of a client that may be gone.
func TestHalfClosedTunnelEnds(t *testing.T) {
	t.Parallel()
	n := newNode(t, func(l *limits) { l.idle = brief })
	n.sites("s", "a.test:80,http")
	n.rawTask(func(c net.Conn, _ *http.Request) bool {
		io.WriteString(c, switched)
		<-t.Context().Done()
		return false
	})
	sendAndHalfClose(t, n.raw(1, ""), "")
}

// TestHalfOpenLimitsSilence: the limit is not on the length of the answer.
func TestHalfOpenLimitsSilence(t *testing.T) {
	bubbletest.Test(t, func(t *testing.T) {
		task, far := net.Pipe()
		way, began := &halfOpen{Writer: io.Discard, limit: time.Minute}, time.Now()
		way.watch(task)
		for range 3 {
			<-time.After(50 * time.Second)
			io.WriteString(way, "more")
		}
		io.ReadAll(far)
		if time.Since(began) != 210*time.Second {
			t.Errorf("the tunnel ends after %s", time.Since(began))
		}
	})
}
