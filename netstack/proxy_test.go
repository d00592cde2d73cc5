package netstack

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"math/rand/v2"
	"net"
	"net/netip"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sys/unix"
	"gvisor.dev/gvisor/pkg/tcpip"
	"gvisor.dev/gvisor/pkg/tcpip/header"

	"github.com/meshswarm/meshswarm/internal/budget"
	"github.com/meshswarm/meshswarm/netstack/netstacktest"
	"github.com/meshswarm/meshswarm/netstack/packet"
)

// loopback and loopback2 are addresses of the host that only this test uses, so its ports do not clash with those of
// other programs.
var loopback, loopback2 = func() (string, string) {
	net := fmt.Sprintf("127.%d.%d.", 1+rand.IntN(250), 1+rand.IntN(250))
	return net + "1", net + "2"
}()

// testWorld connects the stacks of nodes with gVisor stacks for tasks. It replaces fabric, mesh and links. A packet of
// a node's stack goes to the task or node that has the address, and one of a task goes to the stack of its node.
type testWorld struct {
	t     testing.TB
	nodes map[netip.Addr]*testNode // by mesh address
	tasks map[netip.Addr]*testTask
	// limits are those of the nodes that start from now on.
	limits dialLimits
}

// patientLimits are not reached on a busy machine.
var patientLimits = dialLimits{
	total: time.Minute, task: time.Minute, peer: time.Minute, answer: time.Minute, header: time.Minute,
	lag: time.Minute, startup: time.Minute,
}

type testNode struct {
	w         *testWorld
	self      netip.Addr
	proxy     *proxy
	tabs      atomic.Pointer[tables]
	in        chan []byte
	errors    atomic.Pointer[map[string]string]
	elsewhere atomic.Pointer[[]string]
	deaf      atomic.Bool  // packets from other nodes get lost
	lost      atomic.Int32 // packets to nodes that do not exist
	stop      func()
}

// testTask is a task with its own TCP/IP stack.
type testTask struct {
	*ipStack
	addr netip.Addr
	in   chan []byte
}

func newTestWorld(t testing.TB) *testWorld {
	return &testWorld{
		t: t, nodes: make(map[netip.Addr]*testNode), tasks: make(map[netip.Addr]*testTask), limits: patientLimits,
	}
}

func copyOf(p *packet.Packet) []byte {
	p.FinishChecksum()
	return append([]byte(nil), p.IP...)
}

// pump delivers packets from ch until the test ends.
func (w *testWorld) pump(ch chan []byte, deliver func([]byte)) {
	done, stopped := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(stopped)
		for {
			select {
			case <-done:
				return
			case b := <-ch:
				deliver(b)
			}
		}
	}()
	w.t.Cleanup(func() { close(done); <-stopped })
}

func send(ch chan []byte, b []byte) {
	select {
	case ch <- b:
	default: // a full queue loses packets
	}
}

// node starts a node's stack.
func (w *testWorld) node(self string, change func(*Config)) *testNode {
	w.t.Helper()
	n := &testNode{w: w, self: netip.MustParseAddr(self), in: make(chan []byte, 4096)}
	n.tabs.Store(compile(&Tables{}))
	cfg := Config{
		MTU: DefaultMTU, Logger: slog.New(slog.DiscardHandler), PublishAddr: netip.MustParseAddr(loopback),
		PortsChanged: func(errors map[string]string, elsewhere []string) {
			n.errors.Store(&errors)
			n.elsewhere.Store(&elsewhere)
		},
	}
	if change != nil {
		change(&cfg)
	}
	p, err := newProxy(cfg, n.tabs.Load)
	if err != nil {
		w.t.Fatal(err)
	}
	n.proxy, p.limits = p, w.limits
	w.nodes[n.self] = n
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan error, 1)
	go func() { ended <- p.run(ctx, n.route) }()
	n.stop = sync.OnceFunc(func() {
		cancel()
		select {
		case err := <-ended:
			if err != nil {
				w.t.Errorf("run: %v", err)
			}
		case <-time.After(time.Minute):
			w.t.Error("run did not return")
		}
	})
	w.t.Cleanup(n.stop)
	<-p.begun // until then, run may apply the tables over what a test has set up
	w.pump(n.in, func(b []byte) { n.inject(b) })
	return n
}

func (n *testNode) inject(b []byte) {
	p, ok := packet.New(len(b))
	if !ok {
		return
	}
	copy(p.IP, b)
	pkts := []packet.Packet{p}
	n.proxy.inject(pkts)
	packet.ReleaseAll(pkts)
}

// route replaces the fabric's fromStack.
func (n *testNode) route(pkts []packet.Packet) {
	for i := range pkts {
		dst := packet.Dst(pkts[i].IP)
		if t := n.w.tasks[dst]; t != nil {
			send(t.in, copyOf(&pkts[i]))
		} else if peer := n.w.nodes[dst]; peer == nil {
			n.lost.Add(1)
		} else if !peer.deaf.Load() {
			send(peer.in, copyOf(&pkts[i]))
		}
	}
}

// task starts a task's stack on a node. All tasks must be started before there is traffic.
func (w *testWorld) task(n *testNode, addr string) *testTask {
	w.t.Helper()
	t := &testTask{addr: netip.MustParseAddr(addr), in: make(chan []byte, 4096)}
	link := &stackLink{out: func(pkts []packet.Packet) {
		for i := range pkts {
			send(n.in, copyOf(&pkts[i]))
		}
	}}
	link.SetMTU(DefaultMTU)
	ip, err := newIPStack(tcpip.NewStdClock(), link, budget.ForMemory(0))
	if err != nil {
		w.t.Fatal(err)
	}
	t.ipStack = ip
	_ = ip.SetPromiscuousMode(nicID, false)
	if err := ip.setAddrs(map[netip.Addr]struct{}{t.addr: {}}); err != nil {
		w.t.Fatal(err)
	}
	w.tasks[t.addr] = t
	w.t.Cleanup(ip.close)
	w.pump(t.in, link.Deliver)
	return t
}

func (n *testNode) set(t *Tables) {
	t.Self, t.MeshSubnet = n.self, netip.MustParsePrefix("100.127.0.0/16")
	c := compile(t)
	n.tabs.Store(c)
	n.proxy.apply()
}

// testNetwork is 10.1.0.0/24 with all tasks of the world.
func (w *testWorld) testNetwork(node netip.Addr) Network {
	net := Network{
		ID:       "net1",
		Name:     "front",
		Subnets:  []netip.Prefix{netip.MustParsePrefix("10.1.0.0/24"), netip.MustParsePrefix("fd01::/64")},
		Gateways: addrs("10.1.0.1", "fd01::1"),
	}
	for a := range w.tasks {
		net.Endpoints = append(net.Endpoints, Endpoint{Addr: a, Node: node})
	}
	return net
}

// echoTCP answers each connection with the task's address, the client's, a newline, and then what it gets.
func (t *testTask) echoTCP(tb testing.TB, port uint16) {
	tb.Helper()
	ln, err := t.listenTCP(netip.AddrPortFrom(t.addr, port))
	if err != nil {
		tb.Fatal(err)
	}
	var wg sync.WaitGroup
	wg.Go(func() {
		for {
			c, err := ln.Accept()
			if err != nil {
				return
			}
			wg.Go(func() {
				defer c.Close()
				_ = c.SetDeadline(time.Now().Add(2 * time.Minute))
				_, _ = fmt.Fprintf(c, "%s %s\n", t.addr, c.RemoteAddr())
				_, _ = io.Copy(c, c)
				_ = c.(*stackConn).CloseWrite()
			})
		}
	})
	tb.Cleanup(func() { _ = ln.Close(); t.abortAll(); wg.Wait() })
}

// echoUDP answers each datagram with the task's address, the client's, and the datagram.
func (t *testTask) echoUDP(tb testing.TB, port uint16) *stackPacketConn {
	tb.Helper()
	c, err := t.openUDP(netip.AddrPortFrom(t.addr, port), netip.AddrPort{})
	if err != nil {
		tb.Fatal(err)
	}
	var wg sync.WaitGroup
	wg.Go(func() {
		for {
			chunk, n, from, err := c.next()
			if err != nil {
				return
			}
			_ = c.send(fmt.Appendf(nil, "%s %s %s", t.addr, from.Addr(), (*chunk)[:n]), from)
			chunks.Put(chunk)
		}
	})
	tb.Cleanup(func() { _ = c.Close(); wg.Wait() })
	return c
}

// portsGiven counts the ports that freePort has tried, from a random start.
var portsGiven = func() *atomic.Uint32 {
	var n atomic.Uint32
	n.Store(rand.Uint32N(1 << 16))
	return &n
}()

// freePort returns a port that is not in use, and that no parallel test gets. The ports are above those of
// TestManyPorts, and below those that the kernel gives to sockets without a port.
func freePort(t testing.TB, network string) uint16 {
	t.Helper()
	const first, count = 21000, 9000
	var err error
	for range 100 {
		at := netip.AddrPortFrom(addr(loopback), uint16(first+portsGiven.Add(1)%count))
		var socket io.Closer
		if network == "udp" {
			socket, err = net.ListenPacket(network, at.String())
		} else {
			socket, err = net.Listen(network, at.String())
		}
		if err == nil {
			_ = socket.Close()
			return at.Port()
		}
	}
	t.Fatalf("no free port: %v", err)
	return 0
}

func TestProxyRefusesBadPublishAddr(t *testing.T) {
	cfg := Config{PublishAddr: netip.MustParseAddr("224.0.0.1"), Logger: slog.New(slog.DiscardHandler)}
	_, err := newProxy(cfg, nil)
	if err == nil {
		t.Fatal("a multicast address to publish on was accepted")
	}
}

func TestProxyStopsWhileFlowsRun(t *testing.T) {
	w := newTestWorld(t)
	n := w.node("100.127.0.1", nil)
	task := w.task(n, "10.1.0.10")
	task.echoTCP(t, 80)
	port := freePort(t, "tcp")
	n.set(&Tables{
		Networks: []Network{w.testNetwork(n.self)},
		Ports:    []Port{{Protocol: "tcp", Port: port, Target: 80, Backends: []PortBackend{{Addr: task.addr}}}},
	})
	c := dialPublished(t, port)
	n.stop()
	if _, err := io.Copy(io.Discard, c); err == nil {
		t.Error("the client's connection ended cleanly; want a reset")
	}
}

// Super-packets are passed on whole, except one of datagrams, which the stack would take for one large datagram.
func TestStackGetsSuperPackets(t *testing.T) {
	w := newTestWorld(t)
	n := w.node("100.127.0.1", nil)
	n.set(&Tables{Networks: []Network{w.testNetwork(n.self)}})
	sock, err := n.proxy.live.Load().ip.openUDP(netip.MustParseAddrPort("10.1.0.1:7777"), netip.AddrPort{})
	if err != nil {
		t.Fatal(err)
	}
	defer sock.Close()
	p, ok := packet.Copy(netstacktest.Datagram("10.1.0.10:4369", "10.1.0.1:7777", make([]byte, 2500)))
	if !ok {
		t.Fatal("no buffer")
	}
	p.Vnet = packet.VnetHeader(netstacktest.Partial(p.IP))
	p.Vnet.GSOType, p.Vnet.GSOSize = unix.VIRTIO_NET_HDR_GSO_UDP_L4, 1000
	pkts := []packet.Packet{p}
	n.proxy.inject(pkts)
	packet.ReleaseAll(pkts)
	for _, want := range []int{1000, 1000, 500} {
		chunk, k, _, err := sock.next()
		if err != nil || k != want {
			t.Fatalf("datagram of %d bytes, %v; want %d", k, err, want)
		}
		chunks.Put(chunk)
	}
}

func TestStackSendsSuperPackets(t *testing.T) {
	var largest atomic.Int32
	w := newTestWorld(t)
	n := w.node("100.127.0.1", nil)
	task := w.task(n, "10.1.0.10")
	task.echoTCP(t, 80)
	route := n.proxy.live.Load().ip.link.out
	n.proxy.live.Load().ip.link.out = func(pkts []packet.Packet) {
		for i := range pkts {
			if pkts[i].Vnet.GSO() == unix.VIRTIO_NET_HDR_GSO_TCPV4 &&
				pkts[i].Vnet.CsumStart == header.IPv4MinimumSize &&
				pkts[i].Vnet.CsumOffset == 16 {
				largest.Store(max(largest.Load(), int32(len(pkts[i].IP))))
			}
		}
		route(pkts)
	}
	n.set(&Tables{Networks: []Network{w.testNetwork(n.self)}})
	c, err := n.proxy.live.Load().ip.dialTCP(t.Context(), netip.MustParseAddrPort("10.1.0.1:0"),
		netip.AddrPortFrom(task.addr, 80))
	if err != nil {
		t.Fatal(err)
	}
	defer c.abort()
	go func() { _, _ = io.CopyN(c, zeroReader{}, 2<<20) }()
	if _, err := io.CopyN(io.Discard, c, 2<<20); err != nil {
		t.Fatal(err)
	}
	if n := largest.Load(); n < 16<<10 {
		t.Errorf("the largest super-packet had %d bytes", n)
	}
}
