package mesh

import (
	"bytes"
	"context"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.uber.org/goleak"
	"golang.zx2c4.com/wireguard/conn"
	"golang.zx2c4.com/wireguard/tun"
	"golang.zx2c4.com/wireguard/tun/tuntest"

	"github.com/meshswarm/meshswarm/mesh/meshtest"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// node is a mesh under test, with a device that consists of channels.
type node struct {
	*Mesh
	key  Key
	tun  *tuntest.ChannelTUN
	addr netip.Addr
	log  *lockedBuffer
}

type lockedBuffer struct {
	mu sync.Mutex
	b  bytes.Buffer
}

func (l *lockedBuffer) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.b.Write(p)
}

func (l *lockedBuffer) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.b.String()
}

func newNode(t *testing.T, n int, listen netip.AddrPort, b conn.Bind) *node {
	t.Helper()
	key, err := NewKey()
	if err != nil {
		t.Fatal(err)
	}
	nd := &node{
		key:  key,
		tun:  tuntest.NewChannelTUN(),
		addr: netip.AddrFrom4([4]byte{100, 127, 0, byte(n)}),
		log:  &lockedBuffer{},
	}
	nd.Mesh, err = New(Config{Key: key, Listen: listen, Device: nd.tun.TUN(), Bind: b, Logger: nd.logger()})
	if err != nil {
		t.Fatal(err)
	}
	return nd
}

func (n *node) logger() *slog.Logger {
	return slog.New(slog.NewTextHandler(n.log, &slog.HandlerOptions{Level: slog.LevelDebug}))
}

func (n *node) run(t *testing.T) {
	t.Helper()
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- n.Run(ctx) }()
	t.Cleanup(func() {
		cancel()
		if err := <-done; err != nil {
			t.Errorf("run: %v", err)
		}
	})
	select {
	case <-n.Ready():
	case err := <-done:
		done <- nil
		t.Fatalf("run: %v", err)
	case <-time.After(time.Minute):
		t.Fatal("not ready")
	}
}

func (n *node) peer(endpoint netip.AddrPort, more ...netip.Prefix) Peer {
	return Peer{
		Key:        n.key.Public(),
		Endpoint:   endpoint,
		AllowedIPs: append([]netip.Prefix{netip.PrefixFrom(n.addr, 32)}, more...),
	}
}

// udp4 returns an IPv4 packet that is valid enough for WireGuard.
func udp4(src, dst netip.Addr, payload string) []byte {
	b := make([]byte, 28+len(payload))
	b[0], b[8], b[9] = 0x45, 64, 17
	binary.BigEndian.PutUint16(b[2:], uint16(len(b)))
	copy(b[12:], src.AsSlice())
	copy(b[16:], dst.AsSlice())
	copy(b[28:], payload)
	return b
}

// expect sends pkt from a, again and again, until b gets it. It discards what a gets meanwhile, such as the repetitions
// of an earlier call: a node whose device accepts nothing receives no handshake and no pong either.
func expect(t *testing.T, a, b *node, pkt []byte) {
	t.Helper()
	deadline, again := time.After(time.Minute), time.After(0)
	for {
		select {
		case <-again:
			a.tun.Outbound <- pkt
			again = time.After(100 * time.Millisecond)
		case <-a.tun.Inbound:
		case got := <-b.tun.Inbound:
			if bytes.Equal(got, pkt) {
				return
			}
		case <-deadline:
			t.Fatalf("packet did not arrive\n%s", a.log.String())
		}
	}
}

// never fails if a packet with one of the payloads arrives. Others may still come late: expect sends more than one.
func never(t *testing.T, b *node, payloads ...string) {
	t.Helper()
	for end := time.After(300 * time.Millisecond); ; {
		select {
		case got := <-b.tun.Inbound:
			if slices.Contains(payloads, string(got[28:])) {
				t.Fatalf("a packet arrived: %x", got)
			}
		case <-end:
			return
		}
	}
}

func TestMeshOverUDP(t *testing.T) {
	t.Parallel()
	for _, tc := range []struct{ name, a, b string }{
		{"same port, different addresses", "127.0.0.1:0", "127.0.0.2:0"},
		{"IPv6", "[::1]:0", "[::1]:0"},
		{"all addresses", "0.0.0.0:0", "127.0.0.3:0"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			needAddress(t, tc.a)
			a := newNode(t, 1, netip.MustParseAddrPort(tc.a), nil)
			a.run(t)
			portA := a.port()
			listenB := netip.MustParseAddrPort(tc.b)
			if strings.HasPrefix(tc.name, "same port") {
				listenB = netip.AddrPortFrom(listenB.Addr(), portA)
			}
			b := newNode(t, 2, listenB, nil)
			b.run(t)
			addrA := netip.MustParseAddrPort(tc.a).Addr()
			if addrA.IsUnspecified() {
				addrA = netip.MustParseAddr("127.0.0.1")
			}
			must(t, a.SetPeers([]Peer{b.peer(netip.AddrPortFrom(listenB.Addr(), b.port()))}))
			must(t, b.SetPeers([]Peer{a.peer(netip.AddrPortFrom(addrA, portA))}))
			expect(t, a, b, udp4(a.addr, b.addr, "there"))
			expect(t, b, a, udp4(b.addr, a.addr, "and back"))
			st := a.Peers()
			if len(st) != 1 || st[0].Key != b.key.Public() || st[0].LastHandshake.IsZero() ||
				st[0].TxBytes == 0 || st[0].RxBytes == 0 {
				t.Errorf("status: %+v", st)
			}
			for _, n := range []*node{a, b} {
				if l := n.log.String(); strings.Contains(l, hex.EncodeToString(n.key[:])) || l == "" {
					t.Error("the log is empty, or contains the private key")
				}
			}
		})
	}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// strangers returns running nodes on an in-memory network that have no peers.
func strangers(t *testing.T, count int) (*meshtest.Network, []*node, []*meshtest.Bind, []netip.AddrPort) {
	t.Helper()
	net := meshtest.NewNetwork()
	nodes, binds, addrs := make([]*node, count), make([]*meshtest.Bind, count), make([]netip.AddrPort, count)
	for i := range nodes {
		addrs[i] = netip.AddrPortFrom(netip.AddrFrom4([4]byte{192, 0, 2, byte(i + 1)}), 51820)
		binds[i] = net.Bind(addrs[i])
		nodes[i] = newNode(t, i+1, addrs[i], binds[i])
		nodes[i].run(t)
	}
	return net, nodes, binds, addrs
}

// memoryNodes returns nodes on an in-memory network, each a peer of all others.
func memoryNodes(t *testing.T, count int) (*meshtest.Network, []*node, []*meshtest.Bind, []netip.AddrPort) {
	t.Helper()
	net, nodes, binds, addrs := strangers(t, count)
	for i, n := range nodes {
		var peers []Peer
		for j, o := range nodes {
			if j != i {
				peers = append(peers, o.peer(addrs[j]))
			}
		}
		must(t, n.SetPeers(peers))
	}
	return net, nodes, binds, addrs
}

func TestSourceOfAnotherNodeIsDropped(t *testing.T) {
	t.Parallel()
	_, n, _, _ := memoryNodes(t, 3)
	expect(t, n[0], n[1], udp4(n[0].addr, n[1].addr, "hello"))
	n[0].tun.Outbound <- udp4(n[2].addr, n[1].addr, "I am the third")
	n[0].tun.Outbound <- udp4(netip.MustParseAddr("127.0.0.1"), n[1].addr, "I am you")
	n[0].tun.Outbound <- udp4(n[1].addr, n[1].addr, "I am you, too")
	never(t, n[1], "I am the third", "I am you", "I am you, too")
}

// TestOnlySealedPacketsOnce: packets that an attacker on the path sends unencrypted, forges, or records and sends again
// never reach the device.
func TestOnlySealedPacketsOnce(t *testing.T) {
	t.Parallel()
	net, n, _, addrs := memoryNodes(t, 2)
	expect(t, n[0], n[1], udp4(n[0].addr, n[1].addr, "hello"))
	var recorded [][]byte
	net.Filter(func(_, to netip.AddrPort, datagram []byte) bool {
		if to == addrs[1] {
			recorded = append(recorded, bytes.Clone(datagram))
		}
		return true
	})
	n[0].tun.Outbound <- udp4(n[0].addr, n[1].addr, "once")
	for deadline := time.After(time.Minute); ; {
		select {
		case got := <-n[1].tun.Inbound:
			if string(got[28:]) != "once" { // an earlier one that was sent more than once
				continue
			}
		case <-deadline:
			t.Fatal("the packet did not arrive")
		}
		break
	}
	net.Filter(nil)
	clear := udp4(n[0].addr, n[1].addr, "in clear")
	vxlan := append(append([]byte{8, 0, 0, 0, 0, 16, 1, 0}, make([]byte, 12)...), append([]byte{8, 0}, clear...)...)
	sealed := append([]byte{4, 0, 0, 0, 1, 0, 0, 0, 9, 0, 0, 0, 0, 0, 0, 0}, clear...)
	for _, datagram := range append(recorded, clear, vxlan, sealed) {
		for _, from := range []netip.AddrPort{addrs[0], netip.MustParseAddrPort("198.51.100.7:4789")} {
			net.Forge(from, addrs[1], datagram)
		}
	}
	never(t, n[1], "once", "in clear")
	expect(t, n[0], n[1], udp4(n[0].addr, n[1].addr, "still here"))
}

func TestPeersAreChangedByDifference(t *testing.T) {
	t.Parallel()
	net, n, _, addrs := memoryNodes(t, 2)
	expect(t, n[0], n[1], udp4(n[0].addr, n[1].addr, "hello"))

	// A task on the peer gets an address, and the session is kept. On a busy machine another of the first handshakes
	// may complete meanwhile.
	var task netip.Prefix
	for try := byte(1); ; try++ {
		before := n[0].Peers()[0].LastHandshake
		task = netip.PrefixFrom(netip.AddrFrom4([4]byte{10, 0, 16, try}), 32)
		must(t, n[1].SetPeers([]Peer{n[0].peer(addrs[0], task)}))
		must(t, n[0].SetPeers([]Peer{n[1].peer(addrs[1])}))
		expect(t, n[0], n[1], udp4(task.Addr(), n[1].addr, "from the task"))
		now := n[0].Peers()[0].LastHandshake
		if now.Equal(before) {
			break
		}
		if try == 5 {
			t.Fatalf("handshake at %v, was %v: the session was not kept", now, before)
		}
	}

	// The address is removed again.
	must(t, n[1].SetPeers([]Peer{n[0].peer(addrs[0])}))
	n[0].tun.Outbound <- udp4(task.Addr(), n[1].addr, "from no task")
	never(t, n[1], "from no task")

	// The peer is removed.
	must(t, n[1].SetPeers(nil))
	n[0].tun.Outbound <- udp4(n[0].addr, n[1].addr, "from no peer")
	never(t, n[1], "from no peer")
	if p := n[1].Peers(); len(p) != 0 {
		t.Errorf("peers: %+v", p)
	}
	net.Filter(nil)
}

func TestPeerMoves(t *testing.T) {
	t.Parallel()
	net, n, binds, _ := memoryNodes(t, 2)
	expect(t, n[0], n[1], udp4(n[0].addr, n[1].addr, "hello"))
	moved := netip.MustParseAddrPort("198.51.100.9:4711")
	net.Move(binds[0], moved)
	expect(t, n[0], n[1], udp4(n[0].addr, n[1].addr, "from elsewhere"))
	expect(t, n[1], n[0], udp4(n[1].addr, n[0].addr, "found you"))
	if got := n[1].Peers()[0].Endpoint; got != moved {
		t.Errorf("endpoint %v, want %v", got, moved)
	}
}

func TestSetPeersRefuses(t *testing.T) {
	n := newNode(t, 1, netip.MustParseAddrPort("127.0.0.1:0"), nil)
	p := Peer{Key: PublicKey{1}}
	if err := n.SetPeers([]Peer{p, p}); err == nil {
		t.Error("two peers with one key were accepted")
	}
	if err := n.SetPeers([]Peer{{Key: n.key.Public()}}); err == nil {
		t.Error("the node was accepted as its own peer")
	}
	must(t, n.SetPeers([]Peer{p}))
}

func TestMetrics(t *testing.T) {
	r := prometheus.NewPedanticRegistry()
	_, err := New(Config{
		Key:      Key{1},
		Listen:   netip.MustParseAddrPort("127.0.0.1:0"),
		Device:   tuntest.NewChannelTUN().TUN(),
		Registry: r,
	})
	must(t, err)
	if m, err := r.Gather(); err != nil || len(m) < 4 {
		t.Errorf("%d metrics, %v", len(m), err)
	}
}

func TestNewRefuses(t *testing.T) {
	dev, listen := tuntest.NewChannelTUN().TUN(), netip.MustParseAddrPort("127.0.0.1:0")
	for name, cfg := range map[string]Config{
		"no key":     {Listen: listen, Device: dev},
		"no device":  {Key: Key{1}, Listen: listen},
		"no address": {Key: Key{1}, Device: dev},
	} {
		if _, err := New(cfg); err == nil {
			t.Errorf("%s: accepted", name)
		}
	}
}

func TestListenAddressTaken(t *testing.T) {
	a := newNode(t, 1, netip.MustParseAddrPort("127.0.0.1:0"), nil)
	a.run(t)
	taken := netip.AddrPortFrom(netip.MustParseAddr("127.0.0.1"), a.port())
	b := newNode(t, 2, taken, nil)
	err := b.Run(context.Background())
	if err == nil || !strings.Contains(err.Error(), taken.String()) {
		t.Errorf("run: %v, want an error that names %s", err, taken)
	}
	if err := b.SetPeers(nil); !errors.Is(err, ErrClosed) {
		t.Errorf("SetPeers after Run: %v", err)
	}
}

func TestKeysDoNotShow(t *testing.T) {
	k, err := NewKey()
	must(t, err)
	for _, f := range []string{"%v", "%+v", "%#v", "%x", "%s", "%d"} {
		s := fmt.Sprintf(f, Config{Key: k})
		if strings.Contains(s, hex.EncodeToString(k[:])) || strings.Contains(s, fmt.Sprint([32]byte(k))) {
			t.Errorf("%s shows the key", f)
		}
	}
	p, err := ParsePublicKey(k.Public().String())
	if err != nil || p != k.Public() {
		t.Errorf("parse of a printed key: %v", err)
	}
	if _, err := ParsePublicKey("abc"); err == nil {
		t.Error("a short key was accepted")
	}
}

var _ tun.Device = (*peerFilter)(nil)
