package netstack

import (
	"bufio"
	"bytes"
	"errors"
	"io"
	"net"
	"net/netip"
	"syscall"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/internal/budget"
	"github.com/meshswarm/meshswarm/internal/testing/polltest"
)

// refusal is more than a slow client's socket accepts, and less than the buffers on its way.
var refusal = bytes.Repeat([]byte("413 is too large"), 12<<10/16)

// refuseUpload answers the next client without reading its data, and resets the connection.
func refuseUpload(t *testing.T, l net.Listener) {
	t.Helper()
	accepted, err := l.Accept()
	if err != nil {
		t.Fatal(err)
	}
	c := duplexOf(accepted)
	defer c.abort()
	_ = c.SetDeadline(time.Now().Add(time.Minute))
	if _, err := io.ReadFull(c, make([]byte, 1)); err != nil {
		t.Fatal(err)
	}
	if _, err := c.Write(refusal); err != nil {
		t.Fatal(err)
	}
	polltest.Until(t, "the answer has left", func() bool { return c.unacknowledged() == 0 })
}

// upload writes until that fails, and then sends the error.
func upload(c net.Conn) <-chan error {
	_ = c.SetDeadline(time.Now().Add(time.Minute))
	failed := make(chan error, 1)
	go func() {
		_, err := io.Copy(struct{ io.Writer }{c}, zeroReader{})
		failed <- err
	}()
	return failed
}

func TestAnswerBeforeReset(t *testing.T) {
	for _, place := range []string{"local", "remote"} {
		start := func(t *testing.T) (*testNode, PortBackend, net.Listener, uint16) {
			w, n1, n2, t1, t2 := twoNodes(t)
			task, b := t1, backend(t1, n1)
			if place == "remote" {
				task, b = t2, backend(t2, n2)
			}
			l, err := task.listenTCP(netip.AddrPortFrom(task.addr, 80))
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() { _ = l.Close() })
			port := freePort(t, "tcp")
			w.publish("tcp", port, b)
			if place == "local" {
				b.Node = netip.Addr{}
			}
			return n1, b, l, port
		}
		t.Run(place+" published port", func(t *testing.T) {
			_, _, l, port := start(t)
			slow := net.Dialer{Control: func(_, _ string, raw syscall.RawConn) error {
				return raw.Control(func(fd uintptr) {
					_ = syscall.SetsockoptInt(int(fd), syscall.SOL_SOCKET, syscall.SO_RCVBUF, 2<<10)
				})
			}}
			c, err := slow.Dial("tcp", netip.AddrPortFrom(addr(loopback), port).String())
			if err != nil {
				t.Fatal(err)
			}
			defer c.Close()
			_ = c.SetDeadline(time.Now().Add(time.Minute))
			written := make(chan error, 1)
			go func() {
				_, err := io.CopyN(c, zeroReader{}, 24<<20) // more than all buffers hold
				written <- err
			}()
			refuseUpload(t, l)
			if err := <-written; err != nil {
				t.Errorf("the client was reset before it had its answer: %v", err)
			}
			if got, err := io.ReadAll(c); !bytes.Equal(got, refusal) || !errors.Is(err, syscall.ECONNRESET) {
				t.Errorf("%d of %d bytes, %v; want all, and a reset", len(got), len(refusal), err)
			}
		})
		t.Run(place+" site", func(t *testing.T) {
			n, b, l, _ := start(t)
			publisher, task := n.proxy.live.Load().publish, netip.AddrPortFrom(b.Addr, 80)
			c, err := publisher.dial(t.Context(), b, caller{addr: noClient}, task)
			if err != nil {
				t.Fatal(err)
			}
			defer c.Close()
			failed := upload(c)
			refuseUpload(t, l)
			<-failed
			wantRefusal(t, c)
		})
	}
}

func wantRefusal(t *testing.T, c net.Conn) {
	t.Helper()
	if got, err := io.ReadAll(c); !bytes.Equal(got, refusal) || err == nil || timedOut(err) {
		t.Errorf("%d of %d bytes, %v; want all, and a reset", len(got), len(refusal), err)
	}
}

// dialOutside returns a task's connection to a listener of the host.
func dialOutside(t *testing.T) (*testNode, *stackConn, net.Listener) {
	t.Helper()
	n, task, _, out := egressWorld(t)
	l, err := net.Listen("tcp", loopback+":0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = l.Close() })
	out.mu.Lock()
	out.tcp = l.Addr().String()
	out.mu.Unlock()
	c, err := task.dial(t.Context(), "203.0.113.9:80")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.abort)
	return n, c, l
}

func TestEgressAnswerBeforeReset(t *testing.T) {
	_, c, l := dialOutside(t)
	failed := upload(c)
	refuseUpload(t, l)
	<-failed
	wantRefusal(t, c)
}

// What a task has sent before it ended reaches a slow server after the task has left the tables.
func TestEgressLastWords(t *testing.T) {
	n, c, l := dialOutside(t)
	sent := bytes.Repeat(refusal, 16)
	if _, err := c.Write(sent); err != nil {
		t.Fatal(err)
	}
	_ = c.CloseWrite()
	polltest.Until(t, "the node has it all", func() bool { return c.unacknowledged() == 0 })
	n.set(&Tables{})
	server, err := l.Accept()
	if err != nil {
		t.Fatal(err)
	}
	defer server.Close()
	_ = server.SetDeadline(time.Now().Add(time.Minute))
	if got, err := io.ReadAll(server); !bytes.Equal(got, sent) || err != nil {
		t.Errorf("%d of %d bytes, %v", len(got), len(sent), err)
	}
}

// A reset that a write has reported is no ordinary end for the reader.
func TestHostConnResetAfterWrite(t *testing.T) {
	c, peer := hostPair(t)
	_, from, l := dialOutside(t)
	server, err := l.Accept()
	if err != nil {
		t.Fatal(err)
	}
	failed := upload(server)
	defer func() { _ = server.Close(); <-failed }()
	_ = peer.SetLinger(0)
	_ = peer.Close()
	for err == nil || errors.Is(err, errIdle) {
		var n int
		if n, err = from.available(); err == nil {
			_, err = c.take(from, n, func() {})
		}
	}
	if _, err := c.available(); !errors.Is(err, syscall.ECONNRESET) || c.unacknowledged() != 0 {
		t.Errorf("%v with %d unacknowledged bytes; want a reset", err, c.unacknowledged())
	}
}

// unwritable is an open connection to which every write fails, as when the kernel has no memory.
type unwritable struct{ otherConn }

func (unwritable) take(duplex, int, func()) (int, error) { return 0, syscall.ENOMEM }

func TestFailedWriteIsNoCleanEnd(t *testing.T) {
	a, reader := hostPair(t)
	b, writer := hostPair(t)
	_, _ = writer.Write([]byte("lost"))
	_ = writer.CloseWrite()
	done := make(chan struct{})
	to, from := unwritable{otherConn{a, bufio.NewReader(a)}}, otherConn{b, bufio.NewReader(b)}
	run := newTestWorld(t).node("100.127.0.1", nil).proxy.live.Load()
	run.splice(to, from, budget.Claim{}, nil, func(ended bool) {
		if ended {
			a.abort()
		}
	}, func() { close(done) })
	_ = reader.SetDeadline(time.Now().Add(time.Minute))
	if got, err := io.ReadAll(reader); !errors.Is(err, syscall.ECONNRESET) {
		t.Errorf("got %q, %v; want a reset", got, err)
	}
	<-done
}
