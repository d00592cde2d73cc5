package netstack

import (
	"bytes"
	"io"
	"net/netip"
	"sync"
	"testing"
	"time"

	"gvisor.dev/gvisor/pkg/tcpip"
	"gvisor.dev/gvisor/pkg/tcpip/transport/tcp"

	"github.com/meshswarm/meshswarm/internal/testing/polltest"
)

// answerAndEnd accepts connections, sends the answer to each, and ends its direction.
func (t *testTask) answerAndEnd(tb testing.TB, port uint16, answer []byte) (answered <-chan struct{}) {
	tb.Helper()
	ln, err := t.listenTCP(netip.AddrPortFrom(t.addr, port))
	if err != nil {
		tb.Fatal(err)
	}
	done := make(chan struct{}, 10)
	var wg sync.WaitGroup
	wg.Go(func() {
		for {
			c, err := ln.Accept()
			if err != nil {
				return
			}
			wg.Go(func() {
				_, _ = c.Write(answer)
				_ = c.(*stackConn).CloseWrite()
				done <- struct{}{}
				_, _ = io.Copy(io.Discard, c)
				_ = c.Close()
			})
		}
	})
	tb.Cleanup(func() { _ = ln.Close(); t.abortAll(); wg.Wait() })
	return done
}

// What a task has sent before it ended reaches a slow client after the task has left the tables.
func TestPublishLastWords(t *testing.T) {
	for _, place := range []string{"local", "remote"} {
		t.Run(place, func(t *testing.T) {
			w, n1, n2, t1, t2 := twoNodes(t)
			answer := bytes.Repeat([]byte("0123456789abcdef"), 96<<10/16)
			b, answered := backend(t1, n1), t1.answerAndEnd(t, 80, answer)
			if place == "remote" {
				b, answered = backend(t2, n2), t2.answerAndEnd(t, 80, answer)
			}
			port := freePort(t, "tcp")
			w.publish("tcp", port, b)
			c := dialPublished(t, port)
			_ = c.SetReadBuffer(4096)
			first := make([]byte, 1)
			if _, err := io.ReadFull(c, first); err != nil {
				t.Fatal(err)
			}
			<-answered
			polltest.Until(t, "the answer is on its way",
				func() bool { return taskEnded(n1, b.Addr) || taskEnded(n2, b.Addr) })
			w.publish("tcp", port)
			rest, err := io.ReadAll(c)
			if err != nil || !bytes.Equal(append(first, rest...), answer) {
				t.Errorf("%d bytes of %d: %v", 1+len(rest), len(answer), err)
			}
		})
	}
}

// taskEnded reports whether a node has received the end of a task's answer.
func taskEnded(n *testNode, task netip.Addr) bool {
	for _, e := range n.proxy.live.Load().ip.RegisteredEndpoints() {
		ep, ok := e.(tcpip.Endpoint)
		if !ok {
			continue
		}
		if to, err := ep.GetRemoteAddress(); err == nil && to.Addr == task &&
			tcp.EndpointState(ep.State()) == tcp.StateCloseWait {
			return true
		}
	}
	return false
}

// If a node learns of its own task later than others, it is tried again, and the client only waits.
func TestPublishTaskIsNews(t *testing.T) {
	w, n1, n2, _, t2 := twoNodes(t)
	t2.echoTCP(t, 80)
	port := freePort(t, "tcp")
	n1.set(&Tables{Networks: []Network{w.testNetwork(n1.self)}, Ports: []Port{
		{Protocol: "tcp", Port: port, Target: 80, Backends: []PortBackend{backend(t2, n2)}},
	}})
	n2.set(&Tables{Networks: []Network{w.testNetwork(n2.self)}})
	late := time.AfterFunc(4*retryPause, func() { w.publish("tcp", port, backend(t2, n2)) })
	defer late.Stop()
	if task, _ := who(t, dialPublished(t, port)); task != "10.1.0.11" {
		t.Errorf("served by %q", task)
	}
}

// If a task has just started and does not listen yet, its first client waits.
func TestPublishTaskStarts(t *testing.T) {
	w, n1, _, t1, _ := twoNodes(t)
	port := freePort(t, "tcp")
	w.publish("tcp", port, backend(t1, n1))
	late := time.AfterFunc(4*retryPause, func() { t1.echoTCP(t, 80) })
	defer late.Stop()
	if task, _ := who(t, dialPublished(t, port)); task != "10.1.0.10" {
		t.Errorf("served by %q", task)
	}
}

// If the node of the only backend is too busy to answer in time, the client waits.
func TestPublishOnlyBackendIsLate(t *testing.T) {
	t.Parallel()
	w, _, n2, _, t2 := twoNodesWith(t, func(l *dialLimits) { l.peer = peerDialTimeout })
	t2.echoTCP(t, 80)
	port := freePort(t, "tcp")
	w.publish("tcp", port, backend(t2, n2))
	n2.deaf.Store(true)
	awake := time.AfterFunc(peerDialTimeout*5/2, func() { n2.deaf.Store(false) })
	defer awake.Stop()
	if task, _ := who(t, dialPublished(t, port)); task != "10.1.0.11" {
		t.Errorf("served by %q", task)
	}
}

// A client that waits for a backend can get one that has come meanwhile, but none that drains meanwhile.
func TestPublishTablesChangeWhileDialling(t *testing.T) {
	t.Parallel()
	w, n1, _, t1, t2 := twoNodesWith(t, func(l *dialLimits) { l.task = taskDialTimeout })
	t1.echoTCP(t, 80)
	t2.echoTCP(t, 80)
	port := freePort(t, "tcp")
	deaf := w.task(n1, "10.1.0.12")
	delete(w.tasks, deaf.addr) // its packets are lost
	p := PortBackend{Addr: deaf.addr, Node: n1.self}
	w.publish("tcp", port, p)
	change := time.AfterFunc(taskDialTimeout/4, func() {
		p.Draining = true
		w.publish("tcp", port, p, backend(t1, n1))
	})
	defer change.Stop()
	if task, _ := who(t, dialPublished(t, port)); task != "10.1.0.10" {
		t.Errorf("served by %q", task)
	}
}

// The client of a port whose only backend is new is reset, after the backend has had time to start.
func TestPublishOnlyBackendRefuses(t *testing.T) {
	t.Parallel()
	for name, node := range map[string]string{"it does not listen": node1, "its node cannot reach it": node2} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			w, _, _, t1, _ := twoNodesWith(t, func(l *dialLimits) { *l = defaultDialLimits })
			port := freePort(t, "tcp")
			w.publish("tcp", port, PortBackend{Addr: t1.addr, Node: addr(node)})
			wantNoBackend(t, port)
		})
	}
}

// A client whose dials get no answer waits beyond its usual time, but only while the port's backends accept others.
func TestPublishWaitsForBusyBackend(t *testing.T) {
	limits := defaultDialLimits
	start := time.Now()
	for name, tc := range map[string]struct{ accepted, want time.Duration }{
		"the last client was accepted earlier": {-time.Second, limits.total},
		"one was accepted meanwhile":           {8 * time.Second, 8*time.Second + limits.total},
		"there is no end to them":              {busyDialTimeout, busyDialTimeout},
	} {
		var p publishedPort
		p.accepted.Store(new(start.Add(tc.accepted)))
		if got := p.dialDeadline(start, &limits).Sub(start); got != tc.want {
			t.Errorf("%s: the client waits %v, want %v", name, got, tc.want)
		}
	}
}
