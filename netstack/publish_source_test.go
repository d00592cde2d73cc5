package netstack

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"

	"github.com/meshswarm/meshswarm/internal/testing/polltest"
	"github.com/meshswarm/meshswarm/netstack/netstacktest"
	"github.com/meshswarm/meshswarm/netstack/packet"
)

// standInOf returns the stand-in that a task of a testWorld sees for a client.
func standInOf(n *testNode, client string) netip.Addr {
	return standInFor(n.tabs.Load(), addr(client), addr("10.1.0.10"))
}

func networkWith(id string, subnets ...string) Network {
	n := Network{ID: id}
	for _, s := range subnets {
		n.Subnets = append(n.Subnets, netip.MustParsePrefix(s))
	}

	return n
}

// Applications store stand-ins, and nodes of two versions serve the same service.
func TestStandInsAreStable(t *testing.T) {
	tabs := compile(&Tables{Networks: []Network{
		networkWith("net1", "10.1.0.0/24", "fd01::/64"), networkWith("net2", "10.2.0.0/24"),
	}})

	for _, c := range []struct{ client, task, want string }{
		{"2001:db8::1", "10.1.0.10", "246.232.240.229"},
		{"2001:db8::ffff:1:2:3", "10.1.0.11", "246.232.240.229"},
		{"2001:db8::1", "fd01::10", "2002:f6e8:f0e5::1"},
		{"2001:db8:0:1::1", "10.1.0.10", "248.52.164.62"},
		{"2001:db8::1", "10.2.0.10", "242.40.238.74"},
		{"10.1.0.77", "10.1.0.10", "241.221.12.133"},
		{"64:ff9b::192.0.2.1", "10.1.0.10", "241.114.170.154"},
		{"64:ff9b::192.0.2.2", "10.1.0.10", "245.189.215.182"},
	} {
		if got := standInFor(tabs, addr(c.client), addr(c.task)); got != addr(c.want) {
			t.Errorf("the task %s sees %s as %s, want %s", c.task, c.client, got, c.want)
		}
	}
}

func TestStandInsAreNobodysAddress(t *testing.T) {
	taken := networkWith("net2", "248.0.0.0/6")
	tabs := compile(&Tables{Networks: []Network{networkWith("net1", "10.1.0.0/24"), taken}})

	for i := range 2000 {
		client := addr(fmt.Sprintf("2001:db8:%x::1", i))
		got := standInFor(tabs, client, addr("10.1.0.10"))

		inRange := got.Compare(addr("241.0.0.0")) >= 0 && got.Compare(addr("254.255.255.255")) <= 0
		if !inRange || taken.Subnets[0].Contains(got) {
			t.Fatalf("the stand-in of %s is %s", client, got)
		}
	}
}

// Two clients of one /64 send from the same port. Each gets only its own answers.
func TestStandInKeepsClientsApart(t *testing.T) {
	w, n1, _, t1, _ := twoNodes(t)
	t1.echoUDP(t, 80)
	w.publish("udp", freePort(t, "udp"), backend(t1, n1))

	flows := map[string]*stackPacketConn{}
	for _, client := range []string{"[2001:db8::1]:5060", "[2001:db8::2]:5060"} {
		c, err := n1.proxy.live.Load().publish.openTaskUDP(
			netip.MustParseAddrPort(client), netip.AddrPortFrom(t1.addr, 80))
		if err != nil {
			t.Fatal(err)
		}

		t.Cleanup(func() { _ = c.Close() })
		flows[client] = c
	}

	sources := map[netip.AddrPort]bool{}
	for client, c := range flows {
		sources[c.source()] = true

		if _, seen, _ := askUDP(t, c, client); addr(seen) != standInOf(n1, "2001:db8::1") {
			t.Errorf("the task sees %s as %s, want its stand-in", client, seen)
		}
	}

	if len(sources) != len(flows) {
		t.Errorf("both clients have the source %v", sources)
	}
}

// A DHCP client has the address that stands for the node's own TCP connections.
func TestDatagramWithoutSenderIsNoNeighbor(t *testing.T) {
	n, task, _, _ := egressWorld(t)

	if got := n.proxy.sourceFor(noClient, task.addr); !mayBeStandIn(got.Addr()) {
		t.Errorf("the task sees a datagram from %s as %s, want a stand-in", noClient, got)
	}
}

func TestMappedSenderOverIPv6OpensNoFlow(t *testing.T) {
	w, n1, _, t1, _ := twoNodes(t)
	key := portKey{"udp", freePort(t, "udp")}
	w.publish("udp", key.port, backend(t1, n1))

	pub := n1.proxy.live.Load().publish
	pub.mu.Lock()
	port := pub.ports[key]
	socket := port.open[0].udp
	pub.mu.Unlock()

	for local, wantFlow := range map[string]bool{"2001:db8::2": false, "::ffff:127.0.0.1": true, "127.0.0.1": true} {
		c := udpClient{port: key, client: netip.MustParseAddrPort("127.0.0.1:5555"), local: addr(local)}

		port.forward(socket, c, []byte("hello"))

		if f := pub.udp.find(c); (f != nil) != wantFlow {
			t.Errorf("a datagram from loopback to %s has opened a flow: %v, want %v", local, f != nil, wantFlow)
		}
	}
}

// Real machines with reserved addresses stay reachable.
func TestTaskCannotCallStandInBack(t *testing.T) {
	n, task, _, out := egressWorld(t)
	standIn := n.proxy.sourceFor(netip.MustParseAddrPort("[2001:db8::1]:5555"), task.addr).Addr()

	if c, err := task.dial(t.Context(), netip.AddrPortFrom(standIn, 113).String()); err == nil {
		c.abort()
		t.Errorf("the task has connected to %s", standIn)
	}

	if out.count() != 0 {
		t.Error("the node has dialled a stand-in")
	}

	c, err := task.dial(t.Context(), netip.AddrPortFrom(standIn.Next(), 113).String())
	if err != nil {
		t.Fatalf("connect to a reserved address that is no stand-in: %v", err)
	}

	c.abort()
}

// A server that listens only at its host name sees its clients like any other server.
func TestFallbackSeesClient(t *testing.T) {
	w := newTestWorld(t)
	n := w.node("100.127.0.1", nil)
	deaf := w.task(n, "10.1.0.10")
	named := w.task(n, "10.1.0.11")
	named.echoTCP(t, 80)
	n.set(&Tables{
		Networks: []Network{w.testNetwork(n.self)}, Fallbacks: map[netip.Addr]netip.Addr{deaf.addr: named.addr},
	})

	for client, want := range map[string]string{
		"203.0.113.7:5555":   "203.0.113.7:5555",
		"[2001:db8::1]:5555": standInOf(n, "2001:db8::1").String() + ":",
		noClient.String():    "10.1.0.1:",
	} {
		c, err := n.proxy.live.Load().publish.dialTask(
			t.Context(), netip.MustParseAddrPort(client), netip.AddrPortFrom(deaf.addr, 80))
		if err != nil {
			t.Fatal(err)
		}

		if _, seen := who(t, c); !strings.HasPrefix(seen, want) {
			t.Errorf("the task sees %s as %s, want %s", client, seen, want)
		}

		c.abort()
	}
}

func TestOnlyAnswersLeaveFallback(t *testing.T) {
	tabs := twoNetworks()
	tabs.Fallbacks = map[netip.Addr]netip.Addr{addr("10.0.0.2"): addr("10.0.18.2")}
	n := newFabricNode(t, node1)
	n.set(tabs)

	internal := n.task("t", "in", TUN, nil, "10.0.18.2")
	ingress := n.task("t", "ing", TUN, nil, "10.0.0.2")
	stranger := n.task("s", "ing", TUN, nil, "10.0.0.3")

	const server, client = "10.0.18.2:80", "241.1.2.3:5555"
	segment := func(src, dst string, flags uint8) []byte { return netstacktest.Segment(src, dst, 1, 1, flags, nil) }

	for name, c := range map[string]struct {
		from *testTaskLink
		pkt  []byte
		want dropReason
	}{
		"a new connection":             {internal, segment(server, client, packet.SYN), dropInternal},
		"a datagram":                   {internal, netstacktest.Datagram(server, client, nil), dropInternal},
		"to another network":           {internal, segment(server, "10.0.17.2:80", packet.ACK), dropInternal},
		"another task's answer":        {stranger, segment(server, client, packet.ACK), dropSource},
		"a task poses as a stand-in":   {ingress, segment(client, server, packet.ACK), dropSource},
		"a connection through ingress": {ingress, segment(server, client, packet.SYN), dropSource},
	} {
		t.Run(name, func(t *testing.T) {
			before := n.metrics.drops[c.want].Load()
			c.from.send(c.pkt)
			n.wantDrop(c.want, before)
		})
	}

	internal.send(segment(server, client, packet.SYN|packet.ACK))
	ingress.send(segment(server, client, packet.SYN|packet.ACK))
	polltest.Until(t, "the stack has both answers", func() bool { return len(n.got) == 2 })
}

// nearStandIn shows that a task's kernel accepts a stand-in, in host mode and through the routing mesh.
func nearStandIn(t *testing.T, w *nearWorld) {
	pub := w.proxy.live.Load().publish
	task := netip.AddrPortFrom(addr(nearTask), 80)
	want := standInFor(w.proxy.tables(), outwardAddr6, task.Addr())

	for _, hostMode := range []bool{true, false} {
		client := caller{addr: netip.AddrPortFrom(outwardAddr6, 5555), near: hostMode}
		c := w.keep(pub.dial(t.Context(), PortBackend{}, client, task))
		server := w.accept()
		wantPassage(t, c, server)
		wantPassage(t, server, c)

		if got := addrPortOf(server.RemoteAddr()).Addr(); got != want {
			t.Errorf("in host mode: %v; the task sees %s, want %s", hostMode, got, want)
		}
	}

	w.wantKernelConns(1)
}
