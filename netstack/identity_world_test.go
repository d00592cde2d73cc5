package netstack

import (
	"context"
	"encoding/json"
	"errors"
	"math/rand/v2"
	"net"
	"net/netip"
	"os"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/sys/unix"

	"github.com/meshswarm/meshswarm/internal/budget"
	"github.com/meshswarm/meshswarm/netstack/netstacktest"
)

// This file has the nodes of TestIdentity.

// smallBudget has room for a few hundred UDP flows.
const smallBudget = 8 << 20

// upgradableNode is a node whose agent can be replaced. It has one task of each service.
type upgradableNode struct {
	self netip.Addr
	// host is the address of its published ports and outgoing sockets.
	host    netip.Addr
	outside *narrowEgress
	other   *upgradableNode
	tables  *Tables
	agent   atomic.Pointer[wholeNode]
	// metrics are those of all its agents so far.
	metrics []*prometheus.Registry

	// These outlive the agents.
	sockets portSockets
	devices map[netip.Addr]*os.File
}

// privateLoopback returns an address of the host that no other test uses, so that stray datagrams disturb nobody.
func privateLoopback(last string) netip.Addr { return addr(strings.TrimSuffix(loopback, "1") + last) }

func newUpgradableNode(t *testing.T, self string, host netip.Addr) *upgradableNode {
	n := &upgradableNode{self: addr(self), host: host, devices: map[netip.Addr]*os.File{}}
	n.sockets.machine = &machine{sockets: map[string]*os.File{}}
	t.Cleanup(func() {
		for _, f := range n.sockets.sockets {
			_ = f.Close()
		}
	})
	return n
}

// portSockets keeps the sockets of any number of ports for the next agent.
type portSockets struct{ *machine }

func (p portSockets) Listen(network, at string, open func() (net.Listener, error)) (net.Listener, error) {
	return inherit(p.machine, network+at, net.FileListener, open)
}

func (p portSockets) ListenPacket(network, at string, open func() (net.PacketConn, error)) (net.PacketConn, error) {
	return inherit(p.machine, network+at, net.FilePacketConn, open)
}

func (n *upgradableNode) addTask(t *testing.T, at netip.Addr) *netstacktest.Stack {
	file, device, err := netstacktest.NewTUN()
	if err != nil {
		t.Fatal(err)
	}
	task, err := netstacktest.NewStack(device, DefaultMTU, at)
	if err != nil {
		t.Fatal(err)
	}
	n.devices[at] = file
	t.Cleanup(func() {
		task.Close()
		_ = file.Close()
	})
	return task
}

func (n *upgradableNode) update(tables *Tables) {
	n.tables = tables
	if agent := n.agent.Load(); agent != nil {
		agent.set(tables)
	}
}

// startAgent starts an agent, which takes over from the present one. All agents run until the test ends.
func (n *upgradableNode) startAgent(t *testing.T) {
	registry := prometheus.NewRegistry()
	n.metrics = append(n.metrics, registry)
	stack, err := New(Config{
		PublishAddr: n.host, Egress: n.outside, Sockets: n.sockets,
		Budget: budget.New(smallBudget), Registry: registry,
	})
	if err != nil {
		t.Fatal(err)
	}
	stack.proxy.limits = patientLimits
	next := &wholeNode{Netstack: stack, self: n.self}
	next.set(n.tables)
	for task, device := range n.devices {
		cfg := LinkConfig{TaskID: task.String(), NetworkID: "a", Addrs: []netip.Addr{task}, Kind: TUN}
		cfg.File = duplicate(t, device)
		if _, err := next.Attach(cfg); err != nil {
			t.Fatal(err)
		}
	}
	if old := n.agent.Load(); old != nil {
		passOn(t, old.Netstack, stack)
	}
	next.Device().(*meshPort).Push(sending(func(batch [][]byte) {
		if to := n.other.agent.Load(); to != nil {
			_, _ = to.Device().Write(batch, wireOffset)
		}
	}))
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- next.Run(ctx) }()
	t.Cleanup(func() {
		cancel()
		if err := errors.Join(<-done, next.Device().Close()); err != nil {
			t.Errorf("run: %v", err)
		}
	})
	<-stack.proxy.begun
	n.agent.Store(next)
}

// evictions returns how many UDP flows the node's agents have ended to make room.
func (n *upgradableNode) evictions(t *testing.T) (total float64) {
	for _, registry := range n.metrics {
		families, err := registry.Gather()
		if err != nil {
			t.Fatal(err)
		}
		for _, family := range families {
			for _, metric := range family.GetMetric() {
				if strings.Contains(family.GetName(), "evicted") {
					total += metric.GetCounter().GetValue()
				}
			}
		}
	}
	return total
}

func duplicate(t *testing.T, f *os.File) *os.File {
	fd, err := unix.FcntlInt(f.Fd(), unix.F_DUPFD_CLOEXEC, 3)
	if err != nil {
		t.Fatal(err)
	}
	return os.NewFile(uintptr(fd), "")
}

// passOn hands over through JSON, as two processes do.
func passOn(t *testing.T, old, next *Netstack) {
	theirs, own := socketPair(t)
	sent, earlier := old.HandOver(theirs)
	var h Handover
	text, err := json.Marshal(sent)
	if err := errors.Join(err, json.Unmarshal(text, &h)); err != nil {
		t.Fatal(err)
	}
	conns := []*net.UnixConn{own}
	for _, c := range earlier {
		f, err := c.File()
		if err != nil {
			t.Fatal(err)
		}
		conns = append(conns, unixConn(t, f))
	}
	next.TakeOver(h, conns)
}

// outsideServer is the address at which tasks reach the server of a narrowEgress.
var outsideServer = netip.MustParseAddrPort("203.0.113.9:9")

// narrowEgress leads to one server. It has few source ports, so that they come up again soon.
type narrowEgress struct {
	host     netip.Addr
	tcp, udp net.Addr
}

func (o *narrowEgress) DialContext(ctx context.Context, network string, _ netip.AddrPort) (net.Conn, error) {
	return new(net.Dialer).DialContext(ctx, network, o.tcp.String())
}

func (o *narrowEgress) ListenPacket(context.Context, string) (net.PacketConn, error) {
	const first, count = 30000, 2700 // between the ports of freePort and those that the kernel chooses
	for {
		at := netip.AddrPortFrom(o.host, uint16(first+rand.IntN(count)))
		c, err := net.ListenUDP("udp4", net.UDPAddrFromAddrPort(at))
		if !errors.Is(err, unix.EADDRINUSE) {
			return redirectedSocket{c, o.udp}, err
		}
	}
}

// redirectedSocket makes a server of this host appear at outsideServer.
type redirectedSocket struct {
	net.PacketConn
	server net.Addr
}

func (s redirectedSocket) WriteTo(b []byte, _ net.Addr) (int, error) {
	return s.PacketConn.WriteTo(b, s.server)
}

func (s redirectedSocket) ReadFrom(b []byte) (int, net.Addr, error) {
	n, _, err := s.PacketConn.ReadFrom(b)
	if err != nil {
		return 0, nil, err
	}
	return n, net.UDPAddrFromAddrPort(outsideServer), nil
}
