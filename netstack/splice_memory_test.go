package netstack

import (
	"bytes"
	"io"
	"net"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/internal/budget"
	"github.com/meshswarm/meshswarm/internal/testing/polltest"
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

// Connections that wake up together beyond the limit keep no goroutines, and stalled ones hold up no other.
func TestCrowdOfSplices(t *testing.T) {
	const clients = crowdTurns + 8
	w, n, _, task, _ := twoNodes(t)
	crowd := n.proxy.live.Load().crowd
	crowd.lingering.Add(crowd.limit)
	task.echoTCP(t, 80)
	port := freePort(t, "tcp")
	w.publish("tcp", port, backend(task, n))
	var stalled []*net.TCPConn
	for range clients {
		c := dialPublished(t, port)
		_ = c.SetReadBuffer(4 << 10)
		who(t, c)
		stalled = append(stalled, c)
	}
	if got := n.proxy.budget.State().Used; got != clients*hostSpliceCost {
		t.Errorf("each client takes %d bytes", got/clients)
	}
	if got := crowd.lingering.Load(); got != crowd.limit {
		t.Errorf("%d directions linger beyond the limit", got-crowd.limit)
	}
	for _, c := range stalled {
		go func() { _, _ = c.Write(lossData) }() // its echo is not read
	}
	polltest.Until(t, "all have stalled", func() bool {
		return n.proxy.budget.State().Used >= clients*(hostSpliceCost+waitingCost+firstReceiveBuffer)
	})
	c := dialPublished(t, port)
	who(t, c)
	echoes(t, c, 256<<10)
	closeAll(append(stalled, c))
	awaitEmptyBudgets(t, n)
	polltest.Until(t, "all places and turns are given back", func() bool {
		crowd.mu.Lock()
		defer crowd.mu.Unlock()
		return crowd.lingering.Load() == crowd.limit && crowd.turns == 0
	})
}

// A direction whose first step has to wait for its peer passes its turn on.
func TestWaitingEndsTheTurn(t *testing.T) {
	memory := budget.New(0)
	h := &half{memory: backlogMemory{budget: memory}, place: crowdPlace{crowd: newSpliceCrowd(memory), run: func() {}}}
	h.place.wake()
	if h.place.crowd.turns != 1 {
		t.Fatal("the direction has no turn")
	}
	h.beforeWait()
	if h.place.crowd.turns != 0 {
		t.Error("it has kept its turn")
	}
}

func TestServicesTakeTurnsInACrowd(t *testing.T) {
	crowd, started := newSpliceCrowd(budget.New(0)), make(chan *crowdPlace, 2*crowdTurns)
	wake := func(service string) {
		p := &crowdPlace{crowd: crowd, service: service}
		p.run = func() { started <- p }
		p.wake()
	}
	var running *crowdPlace
	for range crowdTurns {
		wake("busy")
		running = <-started
	}
	for _, service := range []string{"busy", "busy", "busy", "quiet"} {
		wake(service)
	}
	var order []string
	for range 4 {
		running.leave()
		running = <-started
		order = append(order, running.service)
	}
	if got := strings.Join(order, " "); got != "busy quiet busy busy" {
		t.Errorf("the order is %q", got)
	}
}

// While one service refuses its clients, another one's are served, and so are its task's outgoing connections.
func TestFullServiceLeavesRoom(t *testing.T) {
	const size = 2 << 20
	w := newTestWorld(t)
	outside := newFakeEgress(t)
	n := w.node("100.127.0.1", func(c *Config) { c.Budget, c.Egress = budget.New(size), outside })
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
