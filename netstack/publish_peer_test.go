package netstack

import (
	"bytes"
	"errors"
	"io"
	"net/netip"
	"syscall"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/internal/testing/polltest"
)

// The first data of a client goes to the other node before that has answered. Exactly one task gets it, once.
func TestEarlyData(t *testing.T) {
	sent := lossData[:maxEarlyData+1000]
	answer := func(b byte) func(*stackConn) {
		return func(c *stackConn) { _, _ = c.Write([]byte{b}); _ = c.CloseWrite() }
	}
	for name, tc := range map[string]struct {
		node func(*stackConn) // after it has read the early data
		// elsewhere: the task of the client's node gets everything. reset: it must get nothing.
		elsewhere, reset bool
	}{
		"accepted": {node: func(c *stackConn) {
			_, _ = c.Write(append([]byte{peerOK}, sent[:maxEarlyData]...))
			_, _ = io.Copy(c, c)
			_ = c.CloseWrite()
		}},
		"refused":                  {node: answer(peerRefused), elsewhere: true},
		"the task is late":         {node: answer(peerLate), elsewhere: true},
		"closed without an answer": {node: func(c *stackConn) { _ = c.CloseWrite() }, elsewhere: true},
		"reset without an answer":  {node: (*stackConn).abort, reset: true},
	} {
		t.Run(name, func(t *testing.T) {
			w, n1, n2, t1, t2 := twoNodes(t)
			t1.echoTCP(t, 80)
			port := freePort(t, "tcp")
			publish := func(backends ...PortBackend) {
				n1.set(&Tables{Networks: []Network{w.testNetwork(n1.self)},
					Ports: []Port{{Protocol: "tcp", Port: port, Target: 80, Backends: backends}}})
			}
			publish(backend(t2, n2))
			n2.set(&Tables{})
			n2.proxy.live.Load().publish.peer.apply(netip.Addr{}) // the test answers in its place
			l, err := n2.proxy.live.Load().ip.listenTCP(netip.AddrPortFrom(n2.self, peerPort))
			if err != nil {
				t.Fatal(err)
			}
			defer l.Close()
			n2.deaf.Store(true) // until the data is in the client's socket
			client := dialPublished(t, port)
			if _, err := client.Write(sent); err != nil {
				t.Fatal(err)
			}
			_ = client.CloseWrite()
			n2.deaf.Store(false)

			c := acceptRequest(t, l, sent[:maxEarlyData])
			draining := backend(t2, n2)
			draining.Draining = true
			publish(draining, backend(t1, n1))
			tc.node(c)

			got, err := io.ReadAll(client)
			if tc.reset {
				if len(got) > 0 || !errors.Is(err, syscall.ECONNRESET) {
					t.Errorf("%d bytes, %v; want a reset", len(got), err)
				}
				return
			}
			if tc.elsewhere {
				_, got, _ = bytes.Cut(got, []byte("\n"))
			}
			if err != nil || !bytes.Equal(got, sent) {
				t.Errorf("%d bytes came back, %v; want the %d that were sent", len(got), err, len(sent))
			}
		})
	}
}

// acceptRequest returns the first connection that brings a request, and checks its data.
func acceptRequest(t *testing.T, l *stackListener, want []byte) *stackConn {
	t.Helper()
	for {
		c, err := l.Accept()
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = c.Close() })
		_ = c.SetDeadline(time.Now().Add(2 * time.Minute))
		request := make([]byte, tcpHeaderSize+len(want))
		n, err := io.ReadFull(c, request)
		if n == 0 {
			continue // the other node has given up this attempt
		}
		if err != nil || !bytes.Equal(request[tcpHeaderSize:], want) {
			t.Fatalf("the request lacks the client's data: %d bytes, %v", n, err)
		}
		return c.(*stackConn)
	}
}

// A node that has no task for a request with data keeps the connection until the other node has its answer.
func TestRefusalOfEarlyData(t *testing.T) {
	w, n1, n2, t1, _ := twoNodes(t)
	w.publish("tcp", freePort(t, "tcp"), backend(t1, n1))
	c, err := n2.proxy.live.Load().publish.dialNode(t.Context(), n1.self)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	_ = c.SetDeadline(time.Now().Add(2 * time.Minute))
	request := peerRequest{task: netip.AddrPortFrom(t1.addr, 81), client: noClient}.append(nil)
	if _, err := c.Write(append(request, "GET /"...)); err != nil {
		t.Fatal(err)
	}
	if got, err := io.ReadAll(c); err != nil || !bytes.Equal(got, []byte{peerUnknown}) {
		t.Errorf("%v, %v; want the answer and no reset", got, err)
	}
	c.abort()
	polltest.Until(t, "the node has closed",
		func() bool { return n1.proxy.live.Load().admitted.Load() == 0 })
}
