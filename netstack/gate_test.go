package netstack

import (
	"io"
	"net/netip"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/internal/tcpconn"
	"github.com/meshswarm/meshswarm/internal/testing/polltest"
	"github.com/meshswarm/meshswarm/netstack/gate"
	"github.com/meshswarm/meshswarm/netstack/netstacktest"
	"github.com/meshswarm/meshswarm/netstack/packet"
)

// setGate closes or opens the gate of the service web, which counts as idle as soon as it has no client.
func setGate(gates *gate.Set, closed bool, route func()) {
	spec := gate.Spec{Stack: "blog", Idle: time.Nanosecond, Closed: closed}
	gates.Apply(map[string]gate.Spec{"web": spec}, map[netip.Addr]string{addr("10.0.16.4"): "blog"}, route)
}

func awaitCause(t *testing.T, gates *gate.Set, cause string) {
	t.Helper()
	polltest.Until(t, "a use by "+cause, func() bool { return strings.Contains(causesOf(gates)["web"], cause) })
}

func awaitUnused(t *testing.T, gates *gate.Set) {
	t.Helper()
	polltest.Until(t, "no use", func() bool { return len(causesOf(gates)) == 0 })
}

// sleepingPort publishes a port of a sleeping service. wake gives it a task, and sleep takes that away again.
func sleepingPort(t *testing.T, protocol string) (gates *gate.Set, port uint16, wake, sleep func()) {
	gates, port = gate.NewSet(), freePort(t, protocol)
	w := newTestWorld(t)
	n := w.node("100.127.0.1", func(c *Config) { c.Gates = gates })
	task := w.task(n, "10.1.0.10")
	task.echoTCP(t, 80)
	task.echoUDP(t, 80)

	publish := func(backends ...PortBackend) {
		waits := len(backends) == 0
		tables := &Tables{
			Networks: []Network{w.testNetwork(n.self)}, Services: map[netip.Addr]string{task.addr: "web"},
			Ports: []Port{
				{Protocol: protocol, Port: port, Target: 80, Backends: backends, ServiceID: "web", Waits: waits},
			},
		}
		setGate(gates, waits, func() { n.set(tables) })
	}
	publish()
	return gates, port, func() { publish(backend(task, n)) }, func() { publish() }
}

func TestClientOfAPortWaitsAtTheGate(t *testing.T) {
	gates, port, wake, _ := sleepingPort(t, "tcp")
	c := dialPublished(t, port)
	awaitCause(t, gates, "/tcp from "+loopback[:4])

	wake()
	if task, _ := who(t, c); task != "10.1.0.10" {
		t.Errorf("the client gets a greeting from %s", task)
	}
	if len(causesOf(gates)) == 0 {
		t.Error("an open connection is no use")
	}

	_ = c.Close()
	awaitUnused(t, gates)
}

func TestDatagramWaitsAtTheGate(t *testing.T) {
	gates, port, wake, sleep := sleepingPort(t, "udp")
	c := dialUDPPort(t, loopback, port)
	if _, err := c.Write([]byte("once")); err != nil {
		t.Fatal(err)
	}
	awaitCause(t, gates, "/udp from ")

	wake()
	answer := make([]byte, 100)
	_ = c.SetReadDeadline(time.Now().Add(time.Minute))
	if n, err := c.Read(answer); err != nil || !strings.HasSuffix(string(answer[:n]), " once") {
		t.Fatalf("the answer is %q, %v", answer[:n], err)
	}
	if len(causesOf(gates)) == 0 {
		t.Error("a flow is no use")
	}

	sleep() // ends the flow
	awaitUnused(t, gates)
}

func TestClientOfAVIPWaitsAtTheGate(t *testing.T) {
	gates, n := gate.NewSet(), newFabricNode(t, node1)
	n.cfg.Gates = gates
	client := n.task("c", "a", TUN, nil, "10.0.16.2")
	server := n.task("s", "a", TUN, nil, "10.0.16.3")
	sibling := n.task("own", "a", TUN, nil, "10.0.16.4")
	route := func(backends ...Backend) {
		tables := vipTables(backends...)
		tables.Services = map[netip.Addr]string{addr(vip4): "web"}
		setGate(gates, len(backends) == 0, func() { n.set(tables) })
	}
	route()
	awaitUnused(t, gates)

	v := atVIP(vip4, 80)
	sibling.send(netstacktest.Segment(at(vip4, 4, 4000), v, 1, 0, packet.SYN, nil))
	sibling.recv() // its reset
	if len(causesOf(gates)) > 0 {
		t.Error("the stack's own task counts")
	}

	sent := [][]byte{
		netstacktest.Segment(at(vip4, 2, 4000), v, 1, 0, packet.SYN, nil),
		netstacktest.Datagram(at(vip4, 2, 4001), v, []byte("one")),
		netstacktest.Datagram(at(vip4, 2, 4001), v, []byte("two")),
	}
	for _, p := range sent {
		client.send(p)
	}
	polltest.Until(t, "the packets wait", func() bool { return n.held.size.Load() > int64(len(sent))*heldCost })
	awaitCause(t, gates, "a connection from ")

	route(on(3))
	var sources []string
	for range sent {
		_, ip := server.recv()
		src, _ := tuple(t, ip)
		sources = append(sources, src)
	}
	slices.Sort(sources)
	if want := []string{"10.0.16.2:4000", "10.0.16.2:4001", "10.0.16.2:4001"}; !slices.Equal(sources, want) {
		t.Errorf("the server gets packets from %v, want %v", sources, want)
	}
	polltest.Until(t, "no packet waits", func() bool { return n.held.size.Load() == 0 })
	if len(causesOf(gates)) == 0 {
		t.Error("flows are no use")
	}

	route() // ends the flows
	awaitUnused(t, gates)
}

// causesOf returns the causes of a node's clients, by service.
func causesOf(gates *gate.Set) map[string]string {
	causes, _ := gates.Usage()
	return causes
}

func TestClientsThatHaveLeftLockNobodyOut(t *testing.T) {
	gates, port, wake, _ := sleepingPort(t, "tcp")
	halfClosed := dialPublished(t, port)
	if _, err := halfClosed.Write([]byte("request")); err != nil {
		t.Fatal(err)
	}
	_ = halfClosed.CloseWrite()
	awaitCause(t, gates, "/tcp from ")

	// They close only their halves, so that the test sees when the gate is full.
	const surplus = 20
	var dropped atomic.Int32
	for range gate.MaxWaiting - 1 + surplus {
		c := dialPublished(t, port)
		_ = c.CloseWrite()
		go func() {
			if _, err := c.Read(make([]byte, 1)); err != nil {
				dropped.Add(1)
			}
			_ = c.Close()
		}()
	}
	polltest.Until(t, "the gate is full", func() bool { return dropped.Load() == surplus })

	visitor := dialPublished(t, port)
	polltest.Until(t, "one more yields", func() bool { return dropped.Load() == surplus+1 })

	wake()
	who(t, visitor)
	if got, err := io.ReadAll(halfClosed); err != nil || !strings.HasSuffix(string(got), "request") {
		t.Errorf("the client that has closed its half gets %q, %v", got, err)
	}
}

func TestClientThatResetsIsNoLongerAUse(t *testing.T) {
	gates, port, _, _ := sleepingPort(t, "tcp")
	c := dialPublished(t, port)
	awaitCause(t, gates, "/tcp from ")

	tcpconn.Abort(c)
	awaitUnused(t, gates)
}
