package netstack

import (
	"errors"
	"fmt"
	"net/netip"
	"testing"

	"gvisor.dev/gvisor/pkg/tcpip/stack"
)

// A client's address stays out of the table that gVisor scans. It still gets its answers and its ICMP errors.
func TestClientAddressesAreNotScanned(t *testing.T) {
	for _, tc := range []struct{ name, client, task string }{
		{"IPv4", "203.0.113.7:5555", "10.1.0.10"},
		{"IPv6", "[2001:db8::7]:5555", "fd01::10"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			w := newTestWorld(t)
			n := w.node("100.127.0.1", nil)
			task, client := w.task(n, tc.task), netip.MustParseAddrPort(tc.client)
			server := task.echoUDP(t, 80)
			n.set(&Tables{Networks: []Network{w.testNetwork(n.self)}})
			ip := n.proxy.live.Load().ip
			c, err := ip.dialUDP(client, netip.AddrPortFrom(task.addr, 80))
			if err != nil {
				t.Fatal(err)
			}
			defer c.Close()

			_ = c.send([]byte("hello"), netip.AddrPort{})
			if got, _ := c.receive(t); got != fmt.Sprint(task.addr, " ", client.Addr(), " hello") {
				t.Errorf("the answer is %q", got)
			}
			ep, _ := ip.GetNetworkEndpoint(nicID, protocolOf(task.addr))
			const create, readOnly = false, true
			if ep.(stack.AddressableEndpoint).AcquireAssignedAddress(client.Addr(), create,
				stack.NeverPrimaryEndpoint, readOnly) != nil {
				t.Error("the client's address is one of the NIC's")
			}

			_ = server.Close()
			_ = c.send([]byte("anybody?"), netip.AddrPort{})
			if _, _, _, err := c.next(); !errors.Is(err, errRefused) {
				t.Errorf("a closed port gives %v, want refused", err)
			}
		})
	}
}

// nthClient returns an address in 198.18.0.0/15, which is reserved for benchmarks.
func nthClient(n int) netip.Addr {
	return netip.AddrFrom4([4]byte{198, 18 + byte(n>>16&1), byte(n >> 8), byte(n)})
}

// BenchmarkClientAddresses measures a query and a new connection while 10,000 UDP flows are open, which come from few
// addresses or from many.
func BenchmarkClientAddresses(b *testing.B) {
	const flows = 10000
	for _, addresses := range []int{10, flows} {
		w, n, _, task, _ := twoNodes(b)
		task.echoUDP(b, 80)
		task.echoTCP(b, 80)
		n.set(&Tables{Networks: []Network{w.testNetwork(n.self)}})
		ip, server := n.proxy.live.Load().ip, netip.AddrPortFrom(task.addr, 80)
		client := func(i int) netip.AddrPort { return netip.AddrPortFrom(nthClient(i%addresses), uint16(1024+i%50000)) }
		conns := make([]*stackPacketConn, flows)
		for i := range conns {
			var err error
			if conns[i], err = ip.dialUDP(client(i), server); err != nil {
				b.Fatal(err)
			}
		}
		b.Run(fmt.Sprint("query/", addresses), func(b *testing.B) {
			answer := make([]byte, 128)
			for i := 0; b.Loop(); i++ {
				c := conns[i%flows]
				_ = c.send([]byte("?"), netip.AddrPort{})
				if _, err := c.Read(answer); err != nil {
					b.Fatal(err)
				}
			}
		})
		b.Run(fmt.Sprint("connection/", addresses), func(b *testing.B) {
			for i := 0; b.Loop(); i++ {
				c, err := ip.dialTCP(b.Context(), client(i), server)
				if err != nil {
					b.Fatal(err)
				}
				who(b, c)
				c.abort()
			}
		})
		for _, c := range conns {
			_ = c.Close()
		}
	}
}

// BenchmarkDestinations measures a new connection to the outside while 4,000 are open, to few addresses or to many.
// Each needs four descriptors here.
func BenchmarkDestinations(b *testing.B) {
	const open = 4000
	for _, addresses := range []int{10, 10_000} {
		b.Run(fmt.Sprint(addresses), func(b *testing.B) {
			_, task, _, _ := egressWorld(b)
			connect := func(i int) *stackConn {
				c, err := task.dial(b.Context(), netip.AddrPortFrom(nthClient(i%addresses), 443).String())
				if err != nil {
					b.Fatal(err)
				}
				return c
			}
			for i := range open {
				defer connect(i).abort()
			}
			for i := open; b.Loop(); i++ {
				connect(i).abort()
			}
		})
	}
}
