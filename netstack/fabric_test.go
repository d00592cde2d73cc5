package netstack

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"net"
	"net/netip"
	"sync/atomic"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/netstack/netstacktest"
	"github.com/meshswarm/meshswarm/netstack/packet"
)

// fabricNode is a fabric with a stack that records its packets.
type fabricNode struct {
	*fabric
	t       testing.TB
	self    netip.Addr
	tabs    atomic.Pointer[tables]
	got     chan []byte  // packets to the stack
	pathMTU atomic.Int64 // to other nodes, 0 for the usual one
	fenced  atomic.Value // the ID of the task whose links are cut
}

func (n *fabricNode) inject(pkts []packet.Packet) {
	for i := range pkts {
		pkts[i].FinishChecksum()
		n.got <- append([]byte(nil), pkts[i].IP...)
	}
}

// noStack drops packets to the stack.
type noStack struct{}

func (noStack) inject([]packet.Packet) {}

func newFabricNode(t testing.TB, self string) *fabricNode {
	t.Helper()
	n := &fabricNode{t: t, self: netip.MustParseAddr(self), got: make(chan []byte, 1024)}
	n.tabs.Store(compile(&Tables{}))
	pathMTU := func(netip.Addr) int { return int(n.pathMTU.Load()) }
	cfg := Config{MTU: DefaultMTU, Logger: slog.New(slog.DiscardHandler), PathMTU: pathMTU}
	cfg.Fenced = func(task string) bool { return n.fenced.Load() == task }
	n.fabric = newFabric(cfg, n.tabs.Load, n)
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan struct{})
	go func() {
		defer close(done)
		_ = n.run(ctx)
	}()
	t.Cleanup(func() {
		cancel()
		<-done
	})
	return n
}

func (n *fabricNode) set(t *Tables) {
	c := *t
	c.Self, c.MeshSubnet = n.self, netip.MustParsePrefix("100.127.0.0/16")
	next := compile(&c)
	next.inherit(n.tabs.Load())
	old := n.tabs.Swap(next)
	n.changed(old, next)
}

// testTaskLink is a task with one address of each IP version.
type testTaskLink struct {
	*netstacktest.Device
	t     testing.TB
	link  *Link
	addrs []netip.Addr
}

func (n *fabricNode) task(id, network string, kind Kind, flows []FlowKey, addrs ...string) *testTaskLink {
	n.t.Helper()
	k := &testTaskLink{t: n.t}
	for _, a := range addrs {
		k.addrs = append(k.addrs, netip.MustParseAddr(a))
	}
	cfg := LinkConfig{TaskID: id, NetworkID: network, Addrs: k.addrs, Kind: kind, Flows: flows}
	var err error
	if kind == TUN {
		cfg.File, k.Device, err = netstacktest.NewTUN()
	} else {
		cfg.MAC = net.HardwareAddr{2, 0, 0, 0, 0, 1}
		cfg.File, k.Device, err = netstacktest.NewPacket(cfg.MAC)
	}
	if err == nil {
		k.link, err = n.attach(cfg)
	}
	if err != nil {
		n.t.Fatal(err)
	}
	n.t.Cleanup(func() { k.Device.Close() })
	return k
}

func (k *testTaskLink) send(ip []byte) {
	k.t.Helper()
	k.sendHdr(netstacktest.Header{}, ip)
}

func (k *testTaskLink) sendHdr(h netstacktest.Header, ip []byte) {
	k.t.Helper()
	if err := k.Send(h, ip); err != nil {
		k.t.Fatal(err)
	}
}

// recv returns the next packet, after checking its lengths and checksums.
func (k *testTaskLink) recv() (packet.VnetHeader, []byte) {
	k.t.Helper()
	h, ip, err := k.Receive(time.Minute)
	if err != nil {
		k.t.Fatalf("receive: %v", err)
	}
	v := packet.VnetHeader(h)
	wantSound(k.t, v, ip)
	return v, ip
}

func (k *testTaskLink) never() {
	k.t.Helper()
	if _, ip, err := k.Receive(100 * time.Millisecond); !errors.Is(err, netstacktest.ErrTimeout) {
		k.t.Fatalf("received %x (%v), want nothing", ip, err)
	}
}

// wantSound verifies the lengths and checksums of a packet.
func wantSound(t testing.TB, v packet.VnetHeader, ip []byte) {
	t.Helper()
	if err := netstacktest.Check(netstacktest.Header(v), ip); err != nil {
		t.Fatal(err)
	}
}

// wire connects the mesh ports of fabrics. Packets go to the node that has the destination.
type wire struct {
	nodes []*fabricNode
}

func join(t testing.TB, nodes ...*fabricNode) {
	w := &wire{nodes: nodes}
	for _, n := range nodes {
		n.mesh.Push(sending(func(batch [][]byte) { w.carry(n, batch) }))
		t.Cleanup(func() { n.mesh.Close() })
	}
}

func (w *wire) carry(from *fabricNode, packets [][]byte) {
	for _, to := range w.nodes {
		var batch [][]byte
		for _, b := range packets {
			ip := b[wireOffset:]
			if len(ip) > max(DefaultMTU, int(from.pathMTU.Load())) {
				panic("packet larger than the mesh's MTU")
			}
			if w.owns(to, packet.Dst(ip)) {
				batch = append(batch, bytes.Clone(b))
			}
		}
		if len(batch) > 0 {
			_, _ = to.mesh.Write(batch, wireOffset)
		}
	}
}

func (w *wire) owns(n *fabricNode, a netip.Addr) bool {
	if a == n.self {
		return true
	}
	e, ok := n.tabs.Load().endpoints[a]
	return ok && e.node == n.self
}

// tuple returns the addresses and ports of a packet.
func tuple(t testing.TB, b []byte) (src, dst string) {
	t.Helper()
	_, h, ok := packet.Parse(b)
	if !ok {
		t.Fatalf("malformed: %x", b)
	}
	return netip.AddrPortFrom(packet.Src(b), h.SrcPort).String(), netip.AddrPortFrom(packet.Dst(b), h.DstPort).String()
}

func wantTuple(t testing.TB, b []byte, src, dst string) {
	t.Helper()
	if s, d := tuple(t, b); s != src || d != dst {
		t.Fatalf("packet %s → %s, want %s → %s", s, d, src, dst)
	}
}

func (n *fabricNode) wantDrop(r dropReason, before uint64) {
	n.t.Helper()
	deadline := time.Now().Add(time.Minute)
	for n.metrics.drops[r].Load() == before {
		if time.Now().After(deadline) {
			n.t.Fatalf("no drop %q; all: %v", dropNames[r], n.drops())
		}
		time.Sleep(time.Millisecond)
	}
}

func (n *fabricNode) drops() map[string]uint64 {
	m := map[string]uint64{}
	for i := range n.metrics.drops {
		if c := n.metrics.drops[i].Load(); c > 0 {
			m[dropNames[i]] = c
		}
	}
	return m
}
