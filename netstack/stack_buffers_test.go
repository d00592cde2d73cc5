package netstack

import (
	"bytes"
	"io"
	"net"
	"net/netip"
	"testing"
	"time"

	"gvisor.dev/gvisor/pkg/tcpip"
	"gvisor.dev/gvisor/pkg/tcpip/header"
	"gvisor.dev/gvisor/pkg/waiter"

	"github.com/meshswarm/meshswarm/internal/budget"
	"github.com/meshswarm/meshswarm/internal/testing/polltest"
)

// download sends without end, and reads n bytes as fast as they arrive.
func download(w *stackWire, c [2]*stackConn, n int) {
	for part := make([]byte, 32<<10); n > 0; w.step() {
		for c[0].ep.Readiness(waiter.WritableEvents) != 0 {
			c[0].growSendBuffer(streamBatch)
			if _, err := c[0].ep.Write(bytes.NewReader(lossData[:streamBatch]), tcpip.WriteOptions{}); err != nil {
				w.t.Fatal(err)
			}
		}
		for got := 1; got > 0 && n > 0; n -= got {
			to := tcpip.SliceWriter(part[:min(n, len(part))])
			got, _ = c[1].readTo(&to)
		}
	}
}

func (w *stackWire) setRoundTrip(d time.Duration) {
	w.carry = func(int, header.TCP) (time.Duration, bool) { return d / 2, true }
}

// another returns a new connection, beside those that exist.
func (w *stackWire) another() [2]*stackConn {
	for i, a := range w.addrs {
		w.addrs[i] = netip.AddrPortFrom(a.Addr(), a.Port()+1)
	}
	return w.connect()
}

func (w *stackWire) grown(stack int) int64 { return w.stacks[stack].buffers.budget.State().Used }

// A slow client takes its first bytes at once, until the sockets on the way are full.
func TestSlowDownloadsKeepSmallBuffers(t *testing.T) {
	oneProcessor(t)
	for name, rtt := range map[string]time.Duration{"near": 100 * time.Microsecond, "far": 40 * time.Millisecond} {
		t.Run(name, func(t *testing.T) {
			w := newStackWire(t, wireIPv4)
			defer w.close()
			w.setRoundTrip(rtt)
			for range crowd {
				download(w, w.another(), 100<<10)
			}
			w.run(time.Second)
			c := w.another()
			_, _ = c[1].Write([]byte("request"))
			w.run(rtt)
			_, _ = c[0].readTo(io.Discard)
			download(w, c, burst)
			for range 10 {
				w.run(time.Second)
				download(w, c, 32<<10)
			}
			send, receive := firstSendBuffer+c[0].buffers.send, firstReceiveBuffer+c[1].buffers.receive
			if max(send, receive) > firstReceiveBuffer {
				t.Errorf("the sender's buffer has %d KiB, and the receiver's %d", send>>10, receive>>10)
			}
			download(w, c, 3*burst)
			if firstReceiveBuffer+c[1].buffers.receive <= eagerBuffer {
				t.Error("the buffer does not grow when the client gets fast")
			}
		})
	}
}

// The buffers keep up with slow start, which doubles a window of ten segments in each round trip.
func TestBuffersFollowSlowStart(t *testing.T) {
	oneProcessor(t)
	const rtt = 40 * time.Millisecond
	w := newStackWire(t, wireIPv4)
	defer w.close()
	w.setRoundTrip(rtt)
	c := w.connect()
	began := w.clock.Elapsed()
	download(w, c, 800<<10)
	if took := w.clock.Elapsed() - began; took > 6*rtt {
		t.Errorf("the download took %v", took)
	}
}

// A connection gets only a part of a small budget, and gives it up for others once it is idle.
func TestFastClientsShareBuffers(t *testing.T) {
	oneProcessor(t)
	const size = 2 << 20
	w := newStackWire(t, wireIPv4)
	defer w.close()
	for _, ip := range w.stacks {
		ip.buffers.budget = budget.New(size)
	}
	w.setRoundTrip(40 * time.Millisecond)
	idle := w.another()
	download(w, idle, 1<<20)
	for idle[0].unacknowledged() > 0 || !idle[1].Quiet() {
		_, _ = idle[1].readTo(io.Discard)
		w.step()
	}
	send, receive := idle[0].buffers.send, idle[1].buffers.receive
	if min(send, receive) == 0 || max(send, receive) > size/8 {
		t.Fatalf("the buffers have grown by %d and %d bytes", send, receive)
	}
	busy := w.another()
	for until := w.clock.Elapsed() + 3*reclaimEvery; w.clock.Elapsed() < until; {
		download(w, busy, 1<<20)
	}
	send, receive = idle[0].buffers.send, idle[1].buffers.receive
	if send+receive > 0 {
		t.Errorf("the idle connection still has %d and %d bytes", send, receive)
	}
	download(w, idle, 1<<20) // it still works
	for _, c := range []*stackConn{idle[0], idle[1], busy[0], busy[1]} {
		c.abort()
	}
	if all := w.stacks[1].buffers; w.grown(0) != 0 || w.grown(1) != 0 || len(all.grown) > 0 || all.large.Load() != 0 {
		t.Errorf("%d and %d bytes are not given back", w.grown(0), w.grown(1))
	}
}

// useUp takes all of a node's budget, and returns the function that gives it back.
func (n *testNode) useUp() (release func()) {
	b := n.proxy.budget
	all := budget.Claim{Service: "other", Bytes: b.Size()}
	b.Charge(all)
	return func() { b.Release(all) }
}

func awaitEmptyBudgets(t *testing.T, nodes ...*testNode) {
	t.Helper()
	for _, n := range nodes {
		polltest.Until(t, "the budget has all memory back", func() bool { return n.proxy.budget.State().Used == 0 })
	}
}

func echoes(t *testing.T, c net.Conn, size int64) {
	t.Helper()
	go func() { _, _ = io.CopyN(c, zeroReader{}, size) }()
	if _, err := io.CopyN(io.Discard, c, size); err != nil {
		t.Fatal(err)
	}
}

// Beyond the budget of either node a new client is reset, and one that is connected goes on.
func TestPublishedPortsWithinBudget(t *testing.T) {
	for name, tc := range map[string]struct{ task, full int }{
		"a local task": {0, 0}, "the client's node": {1, 0}, "the task's node": {1, 1},
	} {
		t.Run(name, func(t *testing.T) {
			w, n1, n2, t1, t2 := twoNodes(t)
			nodes, task := []*testNode{n1, n2}, []*testTask{t1, t2}[tc.task]
			task.echoTCP(t, 80)
			port := freePort(t, "tcp")
			w.publish("tcp", port, backend(task, nodes[tc.task]))
			c := dialPublished(t, port)
			who(t, c)
			if used := nodes[tc.full].proxy.budget.State().Used; used < budget.StackConn {
				t.Errorf("a client takes %d bytes", used)
			}
			release := nodes[tc.full].useUp()
			// The reset may come before the dial returns.
			if late, err := net.Dial("tcp", c.RemoteAddr().String()); err == nil {
				defer late.Close()
				wantReset(t, late)
			}
			echoes(t, c, 256<<10)
			release()
			echoes(t, c, 1<<20)
			_ = c.Close()
			awaitEmptyBudgets(t, nodes...)
		})
	}
}

func TestUDPFlowsWithinBudget(t *testing.T) {
	w, n1, n2, _, task := twoNodes(t)
	task.echoUDP(t, 80)
	port := freePort(t, "udp")
	w.publish("udp", port, backend(task, n2))
	c := dialUDPPort(t, loopback, port)
	askUDP(t, c, "first")
	release := n1.useUp()
	_, _ = dialUDPPort(t, loopback, port).Write([]byte("late"))
	polltest.Until(t, "a new flow is refused", func() bool { return n1.proxy.budget.State().Refusing })
	askUDP(t, c, "second")
	release()
	for _, n := range []*testNode{n1, n2} {
		if used := n.proxy.budget.State().Used; used != udpFlowCost {
			t.Errorf("node %s: one flow takes %d bytes", n.self, used)
		}
	}
	w.publish("udp", port)
	awaitEmptyBudgets(t, n1, n2)
}

func TestEgressWithinBudget(t *testing.T) {
	n, task, _, _ := egressWorld(t)
	c, err := task.dial(t.Context(), "203.0.113.9:80")
	if err != nil {
		t.Fatal(err)
	}
	release := n.useUp()
	if late, err := task.dial(t.Context(), "203.0.113.9:80"); err == nil {
		late.abort()
		t.Error("a new connection is admitted")
	}
	echoes(t, c, 256<<10)
	release()
	echoes(t, c, 1<<20)
	_ = c.Close()
	awaitEmptyBudgets(t, n)
}
