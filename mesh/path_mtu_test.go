package mesh

import (
	"net"
	"net/netip"
	"runtime"
	"testing"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
)

func TestInnerMTU(t *testing.T) {
	for _, tc := range []struct {
		path int
		v4   bool
		want int
	}{
		{1500, true, 1425}, {1500, false, 1420}, // Ethernet
		{1492, false, 1408}, {1400, true, 1328}, {1280, false, 1200},
		{9001, true, 8926}, {65536, true, 65460},
	} {
		got := innerMTU(tc.path, tc.v4, 1420)
		overhead := overhead6
		if tc.v4 {
			overhead = overhead4
		}
		if got != tc.want {
			t.Errorf("a path MTU of %d: packets of %d bytes, want %d", tc.path, got, tc.want)
		}
		for n := got - 2*padding; n <= got; n++ { // padded like wireguard-go does
			last := n
			if n > 1420 {
				last %= 1420
			}
			if sent := n - last + min((last+padding-1)&^(padding-1), 1420) + overhead; sent > tc.path {
				t.Errorf("a packet of %d bytes takes %d bytes, more than %d", n, sent, tc.path)
			}
		}
	}
}

// TestPathMTU uses the links and routes of a network namespace of its own.
func TestPathMTU(t *testing.T) {
	skip := make(chan error, 1)
	go func() {
		defer close(skip)
		runtime.LockOSThread() // the thread ends with the goroutine, and the namespace with it
		if err := unix.Unshare(unix.CLONE_NEWNET); err != nil {
			skip <- err
			return
		}
		link := &netlink.Veth{Name: "wire", MTU: 9000, PeerName: "end"}
		self := &netlink.Addr{IPNet: &net.IPNet{IP: net.IPv4(192, 0, 2, 1).To4(), Mask: net.CIDRMask(24, 32)}}
		far := &net.IPNet{IP: net.IPv4(198, 51, 100, 0).To4(), Mask: net.CIDRMask(24, 32)}
		for _, step := range []func() error{
			func() error { return netlink.LinkAdd(link) },
			func() error { return netlink.AddrAdd(link, self) },
			func() error { return netlink.LinkSetUp(link) },
			func() error { return netlink.RouteAdd(&netlink.Route{LinkIndex: link.Index, Dst: far, MTU: 1400}) },
		} {
			if err := step(); err != nil {
				skip <- err
				return
			}
		}
		for to, want := range map[string]int{"192.0.2.2:1": 9000, "198.51.100.9:1": 1400, "203.0.113.1:1": 0} {
			for _, from := range []string{"0.0.0.0", "192.0.2.1"} {
				got, err := pathMTU(netip.MustParseAddr(from), netip.MustParseAddrPort(to))
				if got != want || (err == nil) != (want > 0) {
					t.Errorf("from %s to %s: %d, %v; want %d", from, to, got, err, want)
				}
			}
		}
	}()
	if err := <-skip; err != nil {
		skiptest.Lacks(t, "no network namespace with a veth (run as root): %v", err)
	}
}

func TestMTUOfPeers(t *testing.T) {
	listen := netip.MustParseAddrPort("127.0.0.1:0")
	a, b := newNode(t, 1, listen, nil), newNode(t, 2, listen, nil)
	must(t, a.SetPeers([]Peer{b.peer(netip.MustParseAddrPort("127.0.0.2:9"))}))
	if got := a.MTU(b.addr); got < 1420 {
		t.Errorf("for a peer on this machine: %d", got)
	}
	if got := a.MTU(netip.MustParseAddr("10.9.9.9")); got != 0 {
		t.Errorf("for an address of no peer: %d", got)
	}
}

// TestLargePackets: the sender of packets above the Device's MTU has called MTU before; the receiver enlarges its
// buffers after the first one.
func TestLargePackets(t *testing.T) {
	t.Parallel()
	for name, nodes := range map[string]func(*testing.T) [2]*node{
		"in memory": func(t *testing.T) [2]*node {
			_, n, _, _ := memoryNodes(t, 2)
			return [2]*node(n)
		},
		"over UDP": func(t *testing.T) [2]*node {
			a := newNode(t, 1, netip.MustParseAddrPort("127.0.0.1:0"), nil)
			b := newNode(t, 2, netip.MustParseAddrPort("127.0.0.2:0"), nil)
			a.run(t)
			b.run(t)
			must(t, a.SetPeers([]Peer{b.peer(netip.AddrPortFrom(netip.MustParseAddr("127.0.0.2"), b.port()))}))
			must(t, b.SetPeers([]Peer{a.peer(netip.AddrPortFrom(netip.MustParseAddr("127.0.0.1"), a.port()))}))
			if got := a.MTU(b.addr); got < 8000 {
				skiptest.Lacks(t, "the loopback carries packets of only %d bytes (ip link set lo mtu 65536)", got)
			}
			return [2]*node{a, b}
		},
	} {
		t.Run(name, func(t *testing.T) {
			n := nodes(t)
			n[0].live.Load().EnlargeBuffers(8000)
			expect(t, n[0], n[1], udp4(n[0].addr, n[1].addr, string(make([]byte, 7000))))
			expect(t, n[1], n[0], udp4(n[1].addr, n[0].addr, "small"))
		})
	}
}
