package netstack

import (
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/internal/testing/polltest"
)

// nowhere is an address that no host has (RFC 5737).
var nowhere = netip.MustParseAddr("192.0.2.1")

// publishAt gives a node one published port with a task of its own, at some addresses.
func (w *testWorld) publishAt(n *testNode, p Port, task *testTask, at ...netip.Addr) {
	p.Target, p.At, p.Backends = 80, at, []PortBackend{{Addr: task.addr}}
	n.set(&Tables{Networks: []Network{w.testNetwork(n.self)}, Ports: []Port{p}})
}

// openNode is a node that may publish at all its addresses, and a task.
func openNode(t *testing.T) (*testWorld, *testNode, *testTask) {
	w := newTestWorld(t)
	n := w.node("100.127.0.1", func(c *Config) { c.PublishAddr = netip.Addr{} })
	return w, n, w.task(n, "10.1.0.10")
}

func refused(addr netip.Addr, port uint16) bool {
	c, err := net.DialTimeout("tcp", netip.AddrPortFrom(addr, port).String(), time.Minute)
	if err == nil {
		_ = c.Close()
	}
	return errors.Is(err, syscall.ECONNREFUSED)
}

// A port with its own addresses only listens there. If they change, connections stay.
func TestPublishAtAddresses(t *testing.T) {
	w, n1, t1 := openNode(t)
	t1.echoTCP(t, 80)
	one, two := netip.MustParseAddr(loopback), netip.MustParseAddr(loopback2)
	port := Port{Protocol: "tcp", Port: freePort(t, "tcp")}

	w.publishAt(n1, port, t1, two)
	c, err := net.Dial("tcp", netip.AddrPortFrom(two, port.Port).String())
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	_ = c.SetDeadline(time.Now().Add(2 * time.Minute))
	who(t, c)
	if !refused(one, port.Port) {
		t.Errorf("the port is open at %s, too", one)
	}

	w.publishAt(n1, port, t1, one, two)
	who(t, dialPublished(t, port.Port))
	if refused(two, port.Port) {
		t.Errorf("the port is closed at %s", two)
	}

	w.publishAt(n1, port, t1, one)
	who(t, dialPublished(t, port.Port))
	if !refused(two, port.Port) {
		t.Errorf("the port is still open at %s", two)
	}
	if _, err := c.Write([]byte("hello")); err != nil {
		t.Fatal(err)
	}
	got := make([]byte, 5)
	if _, err := io.ReadFull(c, got); err != nil || string(got) != "hello" {
		t.Errorf("the open connection gets %q, %v", got, err)
	}
}

// A client can use several addresses of a UDP port from one socket. Each answers for itself, also after a change.
func TestPublishUDPAtAddresses(t *testing.T) {
	w, n1, t1 := openNode(t)
	t1.echoUDP(t, 80)
	one, two := netip.MustParseAddr(loopback), netip.MustParseAddr(loopback2)
	port := Port{Protocol: "udp", Port: freePort(t, "udp")}
	client, err := net.ListenUDP("udp4", &net.UDPAddr{IP: one.AsSlice()})
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	answers := func(at netip.Addr, msg string) bool {
		to, buf := netip.AddrPortFrom(at, port.Port), make([]byte, 1500)
		if _, err := client.WriteToUDPAddrPort([]byte(msg), to); err != nil {
			return false
		}
		_ = client.SetReadDeadline(time.Now().Add(300 * time.Millisecond))
		for {
			n, from, err := client.ReadFromUDPAddrPort(buf)
			if err != nil {
				return false
			}
			if strings.HasSuffix(string(buf[:n]), " "+msg) { // otherwise it is a late answer
				return from == to
			}
		}
	}
	for i, at := range [][]netip.Addr{{one, two}, {two}, {two, one}} {
		w.publishAt(n1, port, t1, at...)
		for _, a := range at {
			polltest.Until(t, fmt.Sprintf("%s answers, %d", a, i), func() bool { return answers(a, fmt.Sprint(a, i)) })
		}
	}
}

// It is only an error that this host lacks an address if no other node could have it.
func TestPublishAtMissingAddress(t *testing.T) {
	w, n1, t1 := openNode(t)
	t1.echoTCP(t, 80)
	port := Port{Protocol: "tcp", Port: freePort(t, "tcp")}
	key := portKey{"tcp", port.Port}.String()
	here := netip.MustParseAddr(loopback)
	elsewhere := func() bool { e := n1.elsewhere.Load(); return e != nil && slices.Contains(*e, key) }
	why := func() string {
		if e := n1.errors.Load(); e != nil {
			return (*e)[key]
		}
		return ""
	}
	want := fmt.Sprintf("port %d: this host has no address %s to publish on", port.Port, nowhere)

	w.publishAt(n1, port, t1, nowhere)
	polltest.Until(t, "the port is reported as elsewhere", func() bool { return elsewhere() && why() == "" })
	port.Host = true
	w.publishAt(n1, port, t1, nowhere)
	polltest.Until(t, "the task's own port is reported", func() bool { return !elsewhere() && why() == want })
	port.Host = false
	w.publishAt(n1, port, t1, nowhere, here)
	polltest.Until(t, "nothing is reported", func() bool { return !elsewhere() && why() == "" })
	who(t, dialPublished(t, port.Port))

	p, free := n1.proxy.live.Load().publish, portKey{"tcp", freePort(t, "tcp")}
	if err := p.checkPort(free, []netip.Addr{nowhere, here}); err != nil {
		t.Errorf("one of two addresses is enough: %v", err)
	}
	if err := p.checkPort(free, []netip.Addr{nowhere}); err == nil {
		t.Errorf("the port is free at %s, which no host has", nowhere)
	}
}

// A node with an address to publish at opens ports only there, and at loopback addresses.
func TestPublishAtWhereTheNodeMay(t *testing.T) {
	addr := netip.MustParseAddr
	for _, tt := range []struct {
		node netip.Addr
		at   string
		want bool
	}{
		{netip.Addr{}, "10.0.0.5", true},
		{netip.IPv4Unspecified(), "10.0.0.5", true},
		{addr("10.0.0.5"), "10.0.0.5", true},
		{addr("10.0.0.5"), "10.0.0.6", false},
		{addr("10.0.0.5"), "127.0.0.1", true},
		{addr("10.0.0.5"), "::1", true},
		{addr("127.0.0.2"), "127.0.0.2", true},
		{addr("127.0.0.2"), "127.0.0.1", false}, // another node on this machine may use it
		{addr("127.0.0.2"), "10.0.0.5", false},
	} {
		p := publisher{run: &proxyRun{proxy: &proxy{cfg: Config{PublishAddr: tt.node}}}}
		if got := p.mayListen(addr(tt.at)) == nil; got != tt.want {
			t.Errorf("a node that publishes at %s may at %s: %v", tt.node, tt.at, got)
		}
	}
}
