package netstack

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"net"
	"net/netip"
	"slices"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/internal/testing/polltest"
	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
	"github.com/meshswarm/meshswarm/netstack/netstacktest"
)

// TestIdentity: no datagram and no stream reaches anyone but its own client and service, while UDP flows are evicted,
// backends change and agents are replaced. Datagrams may be lost, and streams may be reset.
//
// A seed decides the steps, which a failed run prints. The nodes choose their source ports at random, so a fault may
// need a few runs to show again: go test ./netstack -run Identity -count 5 -args -seed N -seeds 1
func TestIdentity(t *testing.T) {
	for i := range uint64(cmp.Or(*lossSeeds, skiptest.Rounds(1, 40))) {
		seed := *lossFirst + i
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			w := newIdentityWorld(t, seed)
			w.awaitRoutes()
			// Each round has every kind of step, and one route gets a crowd on both sides of them.
			for _, r := range w.shuffledRoutes() {
				w.crowd(r)
				steps := []func(){w.updateBackends, w.openStreams, w.askAgain, func() { w.upgrade(r) }}
				w.random.Shuffle(len(steps), func(i, j int) { steps[i], steps[j] = steps[j], steps[i] })
				for _, step := range steps {
					step()
				}
				w.crowd(r)
			}
			w.awaitRoutes()
			if w.nodes[0].evictions(t)+w.nodes[1].evictions(t) == 0 {
				t.Error("no flow was evicted: the budget is too large for this test")
			}
		})
	}
}

// identityWorld has two nodes, two services with a task on each node, and a server outside.
type identityWorld struct {
	*witness
	random   *rand.Rand
	nodes    [2]*upgradableNode
	services [2]*identityService
	// asked are all clients so far.
	asked []*namedClient
}

type identityService struct {
	name     string
	vip      netip.Addr
	tcp, udp uint16 // published
	addrs    [2]netip.Addr
	tasks    [2]*netstacktest.Stack
}

const identityPort = 80

func newIdentityWorld(t *testing.T, seed uint64) *identityWorld {
	w := &identityWorld{witness: &witness{t: t}, random: rand.New(rand.NewPCG(seed, 0))}
	t.Cleanup(w.end)
	listener, err := net.Listen("tcp", netip.AddrPortFrom(privateLoopback("20"), 0).String())
	w.must(err)
	w.serveStreams("outside", listener)
	socket, err := net.ListenPacket("udp", netip.AddrPortFrom(privateLoopback("20"), 0).String())
	w.must(err)
	w.serveDatagrams("outside", socket)
	for i, self := range []string{node1, node2} {
		n := newUpgradableNode(t, self, privateLoopback(fmt.Sprint(21+i)))
		n.outside = &narrowEgress{host: n.host, tcp: listener.Addr(), udp: socket.LocalAddr()}
		w.nodes[i] = n
	}
	w.nodes[0].other, w.nodes[1].other = w.nodes[1], w.nodes[0]
	for i, name := range []string{"red", "blue"} {
		w.services[i] = w.addService(name, i)
	}
	tables := w.randomTables()
	for _, n := range w.nodes {
		n.update(tables)
		n.startAgent(t)
	}
	return w
}

func (w *identityWorld) must(err error) {
	w.t.Helper()
	if err != nil {
		w.t.Fatal(err)
	}
}

func (w *identityWorld) addService(name string, number int) *identityService {
	s := &identityService{name: name, vip: on(100 + number).Addr, tcp: freePort(w.t, "tcp"), udp: freePort(w.t, "udp")}
	for i, n := range w.nodes {
		s.addrs[i] = on(10*(i+1) + number).Addr
		s.tasks[i] = n.addTask(w.t, s.addrs[i])
		at := netip.AddrPortFrom(s.addrs[i], identityPort)
		listener, err := s.tasks[i].Listen(at)
		w.must(err)
		w.serveStreams(name, listener)
		socket, err := s.tasks[i].DialUDP(at, netip.AddrPort{})
		w.must(err)
		w.serveDatagrams(name, socket)
	}
	return s
}

// randomTables has one serving task for each service. The other one serves, drains or is left out.
func (w *identityWorld) randomTables() *Tables {
	network := Network{
		ID: "a", Subnets: []netip.Prefix{netip.MustParsePrefix("10.0.16.0/24")}, Gateways: addrs("10.0.16.1"),
	}
	var ports []Port
	for _, s := range w.services {
		vip := VIP{Addr: s.vip, Service: s.name}
		var published []PortBackend
		serving := w.random.IntN(len(w.nodes))
		for i, n := range w.nodes {
			network.Endpoints = append(network.Endpoints, Endpoint{Addr: s.addrs[i], Node: n.self})
			state := "serves"
			if i != serving {
				state = []string{"serves", "drains", "is left out"}[w.random.IntN(3)]
			}
			w.t.Logf("\t%s on node %d %s", s.name, i+1, state)
			if state != "is left out" {
				drains := state == "drains"
				vip.Backends = append(vip.Backends, Backend{Addr: s.addrs[i], Draining: drains})
				published = append(published, PortBackend{Addr: s.addrs[i], Node: n.self, Draining: drains})
			}
		}
		network.VIPs = append(network.VIPs, vip)
		ports = append(ports,
			Port{Protocol: "tcp", Port: s.tcp, Target: identityPort, Service: s.name, Backends: published},
			Port{Protocol: "udp", Port: s.udp, Target: identityPort, Service: s.name, Backends: published})
	}
	return &Tables{Networks: []Network{network}, Ports: ports}
}

// A route is a way to a server that begins at a node.
type route struct {
	kind string
	node int
}

const (
	throughPort = "through a port"
	throughVIP  = "through a VIP"
	toOutside   = "to the outside"
)

func (r route) String() string { return fmt.Sprintf("%s of node %d", r.kind, r.node+1) }

func (w *identityWorld) shuffledRoutes() []route {
	routes := []route{{throughPort, 0}, {throughPort, 1}}
	routes = append(routes, route{throughVIP, w.random.IntN(2)}, route{toOutside, w.random.IntN(2)})
	w.random.Shuffle(len(routes), func(i, j int) { routes[i], routes[j] = routes[j], routes[i] })
	return routes
}

// dial opens a client of a service. On the routes that begin in a task, that is a task of the other service.
func (w *identityWorld) dial(network string, r route, service int) (*namedClient, error) {
	ctx, cancel := context.WithTimeout(w.t.Context(), 5*time.Second)
	defer cancel()
	s, from := w.services[service], w.services[1-service]
	name, to := s.name, netip.AddrPortFrom(s.vip, identityPort)
	if r.kind == toOutside {
		name, to = "outside", outsideServer
	}
	var socket net.Conn
	var err error
	switch {
	case r.kind == throughPort:
		port := map[string]uint16{"tcp": s.tcp, "udp": s.udp}[network]
		socket, err = w.hostDialer(network).DialContext(ctx, network,
			netip.AddrPortFrom(w.nodes[r.node].host, port).String())
	case network == "tcp":
		socket, err = from.tasks[r.node].Dial(ctx, to)
	default:
		socket, err = from.tasks[r.node].DialUDP(netip.AddrPortFrom(from.addrs[r.node], 0), to)
	}
	if err != nil {
		return nil, err
	}
	c := w.addClient(socket, network, name, r.String())
	w.asked = append(w.asked, c)
	return c, nil
}

// hostDialer takes turns among some client addresses, because one address gets only a share of a node's budget.
func (w *identityWorld) hostDialer(network string) *net.Dialer {
	ip := privateLoopback(fmt.Sprint(100 + len(w.asked)%100)).AsSlice()
	if network == "tcp" {
		return &net.Dialer{LocalAddr: &net.TCPAddr{IP: ip}}
	}
	return &net.Dialer{LocalAddr: &net.UDPAddr{IP: ip}}
}

// crowd sends a question from each of more new UDP sockets than the node has room for.
func (w *identityWorld) crowd(r route) {
	const batch = 25
	batches := 16 + w.random.IntN(8)
	if r.kind == throughVIP { // those flows are not evicted
		batches = 2
	}
	service := w.random.IntN(len(w.services))
	w.t.Logf("%d clients %s", batch*batches, r)
	for range batches {
		var clients []*namedClient
		for range batch {
			c, err := w.dial("udp", r, service)
			w.must(err)
			clients = append(clients, c)
		}
		askAll(clients)
	}
}

// askAll waits briefly for the answers, so that few datagrams are lost in queues. It does not insist on them.
func askAll(clients []*namedClient) {
	for _, c := range clients {
		c.answered.Store(false)
		c.ask()
	}
	isWaiting := func(c *namedClient) bool { return !c.answered.Load() }
	for began := time.Now(); slices.ContainsFunc(clients, isWaiting) && time.Since(began) < 50*time.Millisecond; {
		time.Sleep(time.Millisecond)
	}
}

// askAgain lets earlier clients speak, whose flows may be gone, or belong to an earlier agent.
func (w *identityWorld) askAgain() {
	w.t.Log("earlier clients ask again")
	var clients []*namedClient
	for _, c := range w.asked {
		if c.isStream {
			clients = append(clients, c)
		}
	}
	for range 50 {
		clients = append(clients, w.asked[int(w.random.Float64()*float64(len(w.asked)))])
	}
	askAll(clients)
}

func (w *identityWorld) openStreams() {
	w.t.Log("new streams")
	var clients []*namedClient
	for _, r := range w.shuffledRoutes() {
		if c, err := w.dial("tcp", r, w.random.IntN(len(w.services))); err == nil { // the budget may be used up
			clients = append(clients, c)
		}
	}
	askAll(clients)
}

func (w *identityWorld) updateBackends() {
	w.t.Log("new tables")
	tables, first := w.randomTables(), w.nodes[w.random.IntN(len(w.nodes))]
	first.update(tables)
	w.askAgain() // while the nodes disagree
	first.other.update(tables)
}

// upgrade replaces the agent at which a route begins, and sometimes the other one.
func (w *identityWorld) upgrade(r route) {
	w.t.Logf("upgrade of node %d", r.node+1)
	w.nodes[r.node].startAgent(w.t)
	if w.random.IntN(2) == 0 {
		w.t.Log("upgrade of the other node")
		w.nodes[r.node].other.startAgent(w.t)
	}
}

// awaitRoutes checks that each route carries answers, because nodes that drop everything would pass otherwise.
func (w *identityWorld) awaitRoutes() {
	for _, r := range w.shuffledRoutes() {
		for _, network := range []string{"tcp", "udp"} {
			polltest.Until(w.t, fmt.Sprintf("an answer over %s %s", network, r), func() bool {
				c, err := w.dial(network, r, 0)
				return err == nil && isAnswered(c)
			})
		}
	}
}

func isAnswered(c *namedClient) bool {
	for range 20 {
		askAll([]*namedClient{c})
		if c.answered.Load() {
			return true
		}
	}
	return false
}
