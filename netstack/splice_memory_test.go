package netstack

import (
	"bytes"
	"io"
	"net"
	"net/netip"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/internal/lib/budget"
	"github.com/meshswarm/meshswarm/internal/lib/polltest"
)

// spliceOf returns the stack's end of the only spliced connection of a node with a task.
func spliceOf(t *testing.T, e splicedEnds) (c *stackConn) {
	t.Helper()
	k := &e.node.proxy.live.Load().keepalives
	polltest.Until(t, "the connection is idle", func() bool {
		k.mu.RLock()
		defer k.mu.RUnlock()
		for _, watched := range k.conns {
			c = watched.conn
		}
		return c != nil
	})
	return c
}

// A connection pays for its buffers only while data waits in them. Without room, it slows down and loses nothing.
func TestBacklogMemory(t *testing.T) {
	t.Parallel()
	data := bytes.Repeat(lossData[:streamBatch], 2)
	for name, full := range map[string]bool{"with room": false, "without room": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			e := connectIn(t, "local")
			defer e.peer.abort()
			defer e.task.abort()
			_ = e.peer.SetReadBuffer(32 << 10)
			spliced, memory := spliceOf(t, e), e.node.proxy.budget
			var grown int64 // so that only the first buffers are in question
			for n := int64(1); n > 0; grown += n {
				n = memory.Grow(0, 1, memory.Size())
			}
			used := func() int64 { return memory.State().Used - grown }
			if used() != hostSpliceCost {
				t.Errorf("an idle connection takes %d bytes", used())
			}
			release := func() {}
			if full {
				release = e.node.useUp()
			}
			go func() { _, _ = e.task.Write(data) }()
			buffer := spliced.ep.SocketOptions().GetReceiveBufferSize
			polltest.Until(t, "the waiting data is paid for, or has little room", func() bool {
				if full {
					return buffer() == leanBuffer
				}
				return used() >= hostSpliceCost+firstReceiveBuffer
			})
			got := make([]byte, len(data))
			_ = e.peer.SetReadDeadline(time.Now().Add(time.Minute))
			if _, err := io.ReadFull(e.peer, got); err != nil || !bytes.Equal(got, data) {
				t.Fatalf("the data differs: %v", err)
			}
			release()
			polltest.Until(t, "the connection is cheap again", func() bool {
				return used() == hostSpliceCost && buffer() == firstReceiveBuffer
			})
			if memory.State().Refusing {
				t.Error("a smaller buffer counts as a refusal")
			}
		})
	}
}

// While one service refuses its clients, another one's are served, and so are its task's outgoing connections.
func TestFullServiceLeavesRoom(t *testing.T) {
	const size = 2 << 20
	w := newTestWorld(t)
	outside := newFakeOutside(t)
	n := w.node("100.127.0.1", func(c *Config) { c.Budget, c.Outside = budget.New(size), outside })
	busy, quiet := w.task(n, "10.1.0.2"), w.task(n, "10.1.0.3")
	busy.echoTCP(t, 80)
	quiet.echoTCP(t, 80)
	busyPort, quietPort := freePort(t, "tcp"), freePort(t, "tcp")
	n.set(&Tables{
		Networks: []Network{w.testNetwork(n.self)},
		Services: map[netip.Addr]string{busy.addr: "busy", quiet.addr: "quiet"},
		Ports: []Port{
			{Protocol: "tcp", Port: busyPort, Target: 80, Backends: []PortBackend{{Addr: busy.addr}}},
			{Protocol: "tcp", Port: quietPort, Target: 80, Backends: []PortBackend{{Addr: quiet.addr}}},
		},
	})
	served := 0
	for ; served < 250; served++ {
		from := &net.TCPAddr{IP: net.IPv4(127, 0, 0, byte(2+served))}
		c, err := net.DialTCP("tcp", from, &net.TCPAddr{IP: net.ParseIP(loopback), Port: int(busyPort)})
		if err != nil {
			break
		}
		t.Cleanup(func() { _ = c.Close() })
		_ = c.SetDeadline(time.Now().Add(time.Minute))
		if _, err := c.Read(make([]byte, 1)); err != nil {
			break
		}
	}
	if want := size * 7 / 8 / hostSpliceCost; served != want {
		t.Errorf("%d clients are served, want %d", served, want)
	}
	who(t, dialPublished(t, quietPort))
	c, err := quiet.dial(t.Context(), "203.0.113.9:80")
	if err != nil {
		t.Fatal(err)
	}
	defer c.abort()
	echoes(t, c, 1<<10)
	if s := n.proxy.budget.State().Shortages; len(s) != 1 || s[0].Service != "busy" || s[0].Cause != budget.NoMemory {
		t.Errorf("the budget reports %+v", s)
	}
}
