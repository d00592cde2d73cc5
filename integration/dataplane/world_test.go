package dataplane

import (
	"bytes"
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"net"
	"net/netip"
	"runtime/pprof"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.uber.org/goleak"
	"golang.org/x/sync/errgroup"

	"github.com/meshswarm/meshswarm/mesh"
	"github.com/meshswarm/meshswarm/mesh/meshtest"
	"github.com/meshswarm/meshswarm/netstack"
	"github.com/meshswarm/meshswarm/netstack/netstacktest"
)

// TestMain lets more tests run at once than there are processors, because they mostly wait for retransmissions.
func TestMain(m *testing.M) {
	_ = flag.Set("test.parallel", "16") // the command line is parsed later, and overrides it
	goleak.VerifyTestMain(m)
}

// patience is how long anything may take on a machine that is far too busy.
const patience = 2 * time.Minute

// world has some nodes, their tasks in a network with a service, and the network between the nodes.
type world struct {
	t     *testing.T
	net   *meshtest.Network
	nodes []*node
	tasks []*task
	last  netip.Addr // the last address of a task
	port  uint16     // the published port, on each node's own address of this host

	outside *outside
}

// node is the data plane of a node.
type node struct {
	*netstack.Netstack
	mesh    *mesh.Mesh
	key     mesh.Key
	next    mesh.PublicKey // the key that it is about to use
	bind    *meshtest.Bind
	at      netip.AddrPort // the address in the network between the nodes
	self    netip.Addr     // the address in the mesh
	host    netip.Addr     // the address of its published ports
	metrics *prometheus.Registry
}

// task is a container with its own TCP/IP stack.
type task struct {
	*netstacktest.Stack
	addr netip.Addr
	node *node
	link *netstack.Link
	stop func()
	role netstack.Backend // in the service; a client has none
}

// vip is the service's virtual IP.
var vip = netip.MustParseAddr("10.0.16.100")

// newWorld starts nodes, each of which is a peer of all others.
func newWorld(t *testing.T, nodes int) *world {
	t.Helper()
	w := &world{t: t, net: meshtest.NewNetwork(), last: netip.MustParseAddr("10.0.16.1")}
	pprof.SetGoroutineLabels(pprof.WithLabels(context.Background(), pprof.Labels("world", t.Name())))
	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("the last packets:\n%s", w.net.Trace())
		}
	})
	w.guard(nil)
	loopback := netip.AddrFrom4([4]byte{127, byte(1 + rand.IntN(250)), byte(1 + rand.IntN(250)), 0})
	w.outside = newOutside(w)
	for range nodes {
		loopback = loopback.Next()
		if w.port == 0 {
			w.port = freePort(t, loopback)
		}
		w.addNode(loopback)
	}
	w.update()
	return w
}

func freePort(t *testing.T, at netip.Addr) uint16 {
	t.Helper()
	l, err := net.Listen("tcp", netip.AddrPortFrom(at, 0).String())
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	return uint16(l.Addr().(*net.TCPAddr).Port)
}

func (w *world) addNode(host netip.Addr) {
	w.t.Helper()
	i := byte(len(w.nodes) + 1)
	n := &node{
		at:   netip.AddrPortFrom(netip.AddrFrom4([4]byte{192, 0, 2, i}), 4789),
		self: netip.AddrFrom4([4]byte{100, 127, 0, i}),
		host: host, metrics: prometheus.NewRegistry(),
	}
	n.bind = w.net.Bind(n.at)
	var err error
	if n.key, err = mesh.NewKey(); err != nil {
		w.t.Fatal(err)
	}
	n.Netstack, err = netstack.New(netstack.Config{PublishAddr: host, Registry: n.metrics, Egress: w.outside,
		Resolvers: []netip.AddrPort{netip.AddrPortFrom(host, 1)}})
	if err != nil {
		w.t.Fatal(err)
	}
	n.mesh, err = mesh.New(mesh.Config{Key: n.key, Listen: n.at, Bind: n.bind,
		Device: w.net.Tap(fmt.Sprint("node", i), n.Device())})
	if err != nil {
		w.t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error { return n.Run(ctx) })
	g.Go(func() error { return n.mesh.Run(ctx) })
	w.t.Cleanup(func() {
		cancel()
		if err := g.Wait(); err != nil {
			w.t.Errorf("node %s: %v", n.self, err)
		}
	})
	w.nodes = append(w.nodes, n)
}

// update gives all nodes the current tables and peers.
func (w *world) update() {
	w.t.Helper()
	for _, n := range w.nodes {
		n.SetTables(w.tables(n))
		if err := n.mesh.SetPeers(w.peers(n)); err != nil {
			w.t.Fatal(err)
		}
	}
}

func (w *world) tables(n *node) *netstack.Tables {
	front := netstack.Network{
		ID: "front", Name: "front", Subnets: []netip.Prefix{netip.MustParsePrefix("10.0.16.0/20")},
		Gateways: []netip.Addr{netip.MustParseAddr("10.0.16.1")},
	}
	service := netstack.VIP{Addr: vip, Service: "web"}
	port := netstack.Port{Protocol: "tcp", Port: w.port, Target: 80, Service: "web"}
	for _, t := range w.tasks {
		front.Endpoints = append(front.Endpoints, netstack.Endpoint{Addr: t.addr, Node: t.node.self})
		if t.role.Addr.IsValid() {
			service.Backends = append(service.Backends, t.role)
			port.Backends = append(port.Backends,
				netstack.PortBackend{Addr: t.addr, Node: t.node.self, Draining: t.role.Draining})
		}
	}
	front.VIPs = []netstack.VIP{service}
	return &netstack.Tables{
		Self: n.self, MeshSubnet: netip.MustParsePrefix("100.127.0.0/16"), Networks: []netstack.Network{front},
		Ports: []netstack.Port{port},
	}
}

func (w *world) peers(of *node) []mesh.Peer {
	var list []mesh.Peer
	for _, n := range w.nodes {
		if n == of {
			continue
		}
		p := mesh.Peer{Key: n.key.Public(), Next: n.next, Endpoint: n.at,
			AllowedIPs: []netip.Prefix{netip.PrefixFrom(n.self, 32)}}
		for _, t := range w.tasks {
			if t.node == n {
				p.AllowedIPs = append(p.AllowedIPs, netip.PrefixFrom(t.addr, 32))
			}
		}
		list = append(list, p)
	}
	return list
}

// client starts a task on a node. server starts one that is in the service and returns what it receives.
func (w *world) client(n *node) *task { return w.addTask(n, false) }
func (w *world) server(n *node) *task { return w.addTask(n, true) }

func (w *world) addTask(n *node, serves bool) *task {
	w.t.Helper()
	w.last = w.last.Next()
	k := &task{addr: w.last, node: n}
	file, dev, err := netstacktest.NewTUN()
	if err != nil {
		w.t.Fatal(err)
	}
	k.link, err = n.Attach(netstack.LinkConfig{TaskID: k.addr.String(), NetworkID: "front", Kind: netstack.TUN,
		Addrs: []netip.Addr{k.addr}, File: file})
	if err != nil {
		w.t.Fatal(err)
	}
	if k.Stack, err = netstacktest.NewStack(dev, netstack.DefaultMTU, k.addr); err != nil {
		w.t.Fatal(err)
	}
	k.stop = sync.OnceFunc(k.Close)
	w.t.Cleanup(k.stop)
	if serves {
		k.role.Addr = k.addr
		l, err := k.Listen(netip.AddrPortFrom(k.addr, 80))
		if err != nil {
			w.t.Fatal(err)
		}
		w.echo(l)
	}
	w.tasks = append(w.tasks, k)
	w.update()
	return k
}

// kill removes a task like a machine whose container dies: its connections are not closed.
func (w *world) kill(k *task) {
	w.t.Helper()
	k.stop()
	if err := k.link.Close(); err != nil {
		w.t.Fatal(err)
	}
	w.tasks = slices.DeleteFunc(w.tasks, func(t *task) bool { return t == k })
	w.update()
}

// guard sets the network's filter: lose decides which datagrams are lost, and the test fails if anything that a task
// has sent is readable on the wire.
func (w *world) guard(lose func(from, to netip.AddrPort) bool) {
	w.net.Filter(func(from, to netip.AddrPort, datagram []byte) bool {
		if bytes.Contains(datagram, []byte(marker)) {
			w.t.Errorf("%s → %s: not encrypted: %q", from, to, datagram)
		}
		return lose == nil || !lose(from, to)
	})
}

// senders describes the connections of the tasks that have unacknowledged data.
func (w *world) senders() (text string) {
	for _, k := range w.tasks {
		text += k.Senders()
	}
	return text
}
