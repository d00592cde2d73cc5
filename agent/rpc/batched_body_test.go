package rpc

import (
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/iotest"
	"testing/synctest"
	"time"

	"golang.org/x/time/rate"
	"google.golang.org/grpc/test/bufconn"

	"github.com/meshswarm/meshswarm/internal/testing/bubbletest"
	"github.com/meshswarm/meshswarm/secrets"
	"github.com/meshswarm/meshswarm/secrets/secretstest"
)

// stallingListener has connections in memory. While stalled is set, the server's writes block.
type stallingListener struct {
	*bufconn.Listener
	stalled atomic.Bool
	resume  chan struct{}
}

func (l *stallingListener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	return stallingConn{c, l}, err
}

type stallingConn struct {
	net.Conn
	listener *stallingListener
}

func (c stallingConn) Write(p []byte) (int, error) {
	if c.listener.stalled.Load() {
		<-c.listener.resume
	}
	return c.Conn.Write(p)
}

// The manager closes a stream, and the node sends a flood of short lines before it learns of that.
func TestClosingBusyStreamKeepsSession(t *testing.T) {
	bubbletest.Test(t, func(t *testing.T) {
		id := secretstest.Identity(t, secretstest.Authority(t), "manager1", secrets.RoleManager)
		identity := func() *secrets.Identity { return id }
		server, err := NewServer(ServerConfig{Identity: identity, Allowed: new(harness).allowed})
		if err != nil {
			t.Fatal(err)
		}
		ln := &stallingListener{Listener: bufconn.Listen(1 << 20), resume: make(chan struct{})}
		server.HandleStream(PathSession, echo(make(chan error, 1)))
		server.handleStream(post("/lines", AccessMember), http.HandlerFunc(func(http.ResponseWriter, *http.Request) {
			ln.stalled.Store(true)
			panic(http.ErrAbortHandler)
		}))
		var running sync.WaitGroup
		t.Cleanup(running.Wait)
		running.Go(func() { _ = server.Run(t.Context(), ln) })

		const addr = "manager1:2377"
		dial := func(ctx context.Context, _, _ string) (net.Conn, error) { return ln.DialContext(ctx) }
		client, err := NewClient(ClientConfig{Identity: identity, Dial: dial})
		if err != nil {
			t.Fatal(err)
		}
		session, err := client.Open(t.Context(), addr, PathSession)
		if err != nil {
			t.Fatal(err)
		}
		defer session.Close()
		synctest.Wait()

		body, lines := io.Pipe()
		running.Go(func() { _, _ = client.Send(t.Context(), addr, "/lines", body, nil) })
		for range 12000 {
			synctest.Wait() // the transport is ready to send each line by itself
			_, _ = io.WriteString(lines, "\n")
		}
		close(ln.resume)
		_, _ = lines.Write(make([]byte, 1<<20)) // returns when the node has closed the stream, too

		var got note
		if err := errors.Join(session.Send(note{N: 1}), session.Receive(&got)); err != nil || got.N != 1 {
			t.Errorf("the session answers %+v: %v", got, err)
		}
	})
}

func TestBatchedBodyKeepsDataAndError(t *testing.T) {
	text, broken := strings.Repeat("0123456789", readAhead/3), errors.New("broken")
	source := iotest.OneByteReader(io.MultiReader(strings.NewReader(text), iotest.ErrReader(broken)))
	got, err := io.ReadAll(newBatchedBody(io.NopCloser(source), rate.NewLimiter(shortFrameRate, 1)))
	if string(got) != text || !errors.Is(err, broken) {
		t.Errorf("%d of %d bytes, %v", len(got), len(text), err)
	}
}

// A keystroke waits for nothing, and a body that is not read holds its source back until it is closed.
func TestBatchedBodyFlow(t *testing.T) {
	bubbletest.Test(t, func(t *testing.T) {
		source, w := io.Pipe()
		body := newBatchedBody(source, rate.NewLimiter(shortFrameRate, shortFrameBurst))
		go func() { _, _ = io.WriteString(w, "a") }()
		began := time.Now()
		if n, err := body.Read(make([]byte, readAhead)); n != 1 || time.Since(began) != 0 {
			t.Errorf("%d bytes after %s: %v", n, time.Since(began), err)
		}
		time.AfterFunc(time.Minute, func() { _ = body.Close() })
		if n, err := w.Write(make([]byte, 10*readAhead)); n != readAhead {
			t.Errorf("%d bytes were read ahead: %v", n, err)
		}
	})
}
