package site

import (
	"bufio"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/internal/tcpconn"
	"github.com/meshswarm/meshswarm/internal/testing/bubbletest"
	"github.com/meshswarm/meshswarm/internal/testing/polltest"
)

const (
	upgrade  = "GET / HTTP/1.1\r\nHost: a.test\r\nConnection: Upgrade\r\nUpgrade: tcp\r\n\r\n"
	switched = "HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: tcp\r\n\r\n"
)

// openTunnel returns the reader of what follows the switch.
func openTunnel(t *testing.T, c net.Conn) io.Reader {
	t.Helper()
	c.SetDeadline(time.Now().Add(patience))
	io.WriteString(c, upgrade)
	from := bufio.NewReader(c)
	if resp, err := http.ReadResponse(from, nil); err != nil || resp.StatusCode != http.StatusSwitchingProtocols {
		t.Fatalf("got %v, %v", resp, err)
	}
	return from
}

// sendAndHalfClose opens a tunnel, sends a text, closes its half, and returns all that it gets then.
func sendAndHalfClose(t *testing.T, c net.Conn, text string) (string, error) {
	t.Helper()
	from := openTunnel(t, c)
	io.WriteString(c, text)
	if err := closeWrite(c); err != nil {
		t.Fatal(err)
	}
	answer, err := io.ReadAll(from)
	return string(answer), err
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
			if got, err := sendAndHalfClose(t, c, "input"); got != "INPUT <nil>" || err != nil {
				t.Errorf("%T to a site%s: got %q, %v", c, option, got, err)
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
	if _, err := sendAndHalfClose(t, n.raw(1, ""), ""); !errors.Is(err, syscall.ECONNRESET) {
		t.Errorf("the tunnel ends with %v", err)
	}
}

// tunnelEnds returns the two ends of a tunnel through a node. What the client reads comes from toClient.
func tunnelEnds(t *testing.T, n *node, secure bool) (client net.Conn, toClient io.Reader, task net.Conn) {
	n.sites("s", "a.test:80,http")
	accepted := make(chan net.Conn)
	n.listenAs(n.listen(func(c net.Conn) {
		if _, err := http.ReadRequest(bufio.NewReader(c)); err == nil {
			_, _ = io.WriteString(c, switched)
			accepted <- c
		}
	}))
	var err error
	if secure {
		client, err = n.connectTLS(t.Context())
	} else {
		client, err = n.connect(1, n.http)
	}
	if err != nil {
		t.Fatal(err)
	}
	toClient, task = openTunnel(t, client), <-accepted
	_ = task.SetDeadline(time.Now().Add(patience))
	t.Cleanup(func() {
		_ = client.Close()
		_ = task.Close()
	})
	return client, toClient, task
}

func TestCutTunnelIsReset(t *testing.T) {
	t.Parallel()
	last := strings.Repeat("the last words ", 2000)
	wantReset := func(t *testing.T, from io.Reader, want string) {
		t.Helper()
		if got, err := io.ReadAll(from); string(got) != want || !errors.Is(err, syscall.ECONNRESET) {
			t.Errorf("got %d of %d bytes, and then %v", len(got), len(want), err)
		}
	}
	for _, secure := range []bool{false, true} {
		t.Run(fmt.Sprint("by the task, TLS ", secure), func(t *testing.T) {
			_, toClient, task := tunnelEnds(t, newNode(t), secure)
			_, _ = io.WriteString(task, last)
			tcpconn.Reset(task)
			wantReset(t, toClient, last)
		})
		t.Run(fmt.Sprint("by the client, TLS ", secure), func(t *testing.T) {
			client, _, task := tunnelEnds(t, newNode(t), secure)
			_, _ = io.WriteString(client, last)
			tcpconn.Reset(client)
			wantReset(t, task, last)
		})
		t.Run(fmt.Sprint("by the node, TLS ", secure), func(t *testing.T) {
			n := newNode(t)
			_, toClient, task := tunnelEnds(t, n, secure)
			n.stop()
			wantReset(t, toClient, "")
			wantReset(t, task, "")
		})
	}
}

// An HTTP/1.0 client can tell a whole body from a cut one only by how the connection ends.
func TestCutResponseIsReset(t *testing.T) {
	t.Parallel()
	n := newNode(t)
	n.sites("s", "a.test:80,http")
	n.rawTask(func(c net.Conn, _ *http.Request) bool {
		_, _ = io.WriteString(c, "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n4\r\nhalf\r\n")
		return false
	})
	got, err := io.ReadAll(n.raw(1, "GET / HTTP/1.0\r\nHost: a.test\r\n\r\n"))
	if !strings.HasSuffix(string(got), "half") || !errors.Is(err, syscall.ECONNRESET) {
		t.Errorf("got %q, and then %v", got, err)
	}
}

// A tunnel has a large buffer only during a transfer, and goes on working after it has given that back.
func TestTunnelBorrowsItsBuffers(t *testing.T) {
	t.Parallel()
	n := newNode(t)
	client, toClient, task := tunnelEnds(t, n, true)
	go func() { _, _ = io.Copy(task, struct{ io.Reader }{task}) }()
	isIdle := func() bool { return n.cfg.Budget.State().Used < connCost+tunnelCost+copyBuffer }
	for range 2 {
		const size = 256 << 10
		go func() { _, _ = client.Write(make([]byte, size)) }()
		if _, err := io.CopyN(io.Discard, toClient, size); err != nil {
			t.Fatal(err)
		}
		polltest.Within(t, patience, "the buffers are given back", isIdle)
	}
}

// TestHalfOpenLimitsSilence: the limit is not on the length of the answer.
func TestHalfOpenLimitsSilence(t *testing.T) {
	bubbletest.Test(t, func(t *testing.T) {
		task, far := net.Pipe()
		way, began := &halfOpen{Writer: io.Discard, limit: time.Minute}, time.Now()
		way.watch(func() { _ = task.Close() })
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
