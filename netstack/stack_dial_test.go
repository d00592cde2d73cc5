package netstack

import (
	"net/netip"
	"sync"
	"testing"
	"time"

	"gvisor.dev/gvisor/pkg/tcpip"
	"gvisor.dev/gvisor/pkg/tcpip/header"

	"github.com/meshswarm/meshswarm/netstack/packet"
)

// A task sees some clients as the gateway. If two of them had the same port, one would get the other's answers.
func TestUDPClientsGetDifferentPorts(t *testing.T) {
	const clients = 2000 // random ports would collide about 40 times
	_, n1, _, t1, _ := twoNodes(t)
	ip := n1.proxy.live.Load().ip
	gateway, task := netip.MustParseAddrPort("10.1.0.1:0"), netip.AddrPortFrom(t1.addr, 80)
	conns := make([]*stackPacketConn, clients)
	var wg sync.WaitGroup
	for i := range conns {
		wg.Go(func() {
			c, err := ip.dialUDP(gateway, task)
			if err != nil {
				t.Error(err)
				return
			}
			t.Cleanup(func() { _ = c.Close() })
			conns[i] = c
		})
	}
	wg.Wait()
	sources := map[netip.AddrPort]bool{}
	for _, c := range conns {
		sources[c.source()] = true
	}
	if len(sources) != clients {
		t.Errorf("%d clients have %d addresses", clients, len(sources))
	}
}

func TestUDPAvoidsPortsOfOldAgent(t *testing.T) {
	_, _, _, t1, t2 := twoNodes(t)
	var taken Tuple
	t1.inUse = func(c Tuple) bool {
		if taken == (Tuple{}) {
			taken = c // the first choice
		}
		return c == taken
	}
	to := netip.AddrPortFrom(t2.addr, 53)
	c, err := t1.dialUDP(netip.AddrPortFrom(t1.addr, 0), to)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	if !taken.UDP || taken.Remote != to || taken.Local == c.source() {
		t.Errorf("the socket is at %s, and the old agent has %+v", c.source(), taken)
	}
}

// A client that sends to two nodes from one socket has two flows to a task. It keeps its address in both.
func TestUDPAnswersFollowTheClient(t *testing.T) {
	w, n1, _, t1, _ := twoNodes(t)
	t1.echoUDP(t, 80)
	w.publish("udp", freePort(t, "udp"), backend(t1, n1))
	client := netip.MustParseAddrPort("203.0.113.7:5555")
	var flows [2]*stackPacketConn
	for i := range flows {
		c, err := n1.proxy.live.Load().publish.openTaskUDP(client, netip.AddrPortFrom(t1.addr, 80))
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		flows[i] = c
	}
	for _, i := range []int{1, 0, 0, 1} {
		c := flows[i]
		if err := c.send([]byte("hello"), netip.AddrPort{}); err != nil {
			t.Fatal(err)
		}
		_ = c.SetReadDeadline(time.Now().Add(time.Minute))
		if _, err := c.Read(make([]byte, 64)); err != nil {
			t.Fatalf("flow %d has no answer: %v", i, err)
		}
		if c.source() != client {
			t.Errorf("flow %d comes from %s, want %s", i, c.source(), client)
		}
	}
}

// The fragments of datagrams that are sent at the same time reach a task in any order, and only their IDs tell them
// apart.
func TestFragmentedDatagramsHaveOwnIDs(t *testing.T) {
	const datagrams = 20
	var fragments int
	ids := map[uint16]bool{}
	link := &stackLink{out: func(pkts []packet.Packet) {
		fragments++
		ids[header.IPv4(pkts[0].IP).ID()] = true
	}}
	link.SetMTU(DefaultMTU)
	ip, err := newIPStack(tcpip.NewStdClock(), link, nil)
	if err != nil {
		t.Fatal(err)
	}
	defer ip.Destroy()

	c, err := ip.dialUDP(netip.MustParseAddrPort("203.0.113.9:9"), netip.MustParseAddrPort("10.0.16.3:4000"))
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	for range datagrams {
		if err := c.send(make([]byte, DefaultMTU), netip.AddrPort{}); err != nil {
			t.Fatal(err)
		}
	}

	if fragments != 2*datagrams || len(ids) < datagrams/2 { // they are random
		t.Errorf("%d datagrams become %d fragments with %d IDs", datagrams, fragments, len(ids))
	}
}
