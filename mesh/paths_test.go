package mesh

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.zx2c4.com/wireguard/tun/tuntest"

	"github.com/meshswarm/meshswarm/internal/testing/bubbletest"
	"github.com/meshswarm/meshswarm/mesh/meshtest"
	"github.com/meshswarm/meshswarm/mesh/relay"
)

// testRelays are relays, and how many nodes each of them has.
type testRelays struct {
	mu      sync.Mutex
	servers map[string]*relay.Server
	conns   map[string][]*relayConn
}

// relayConn is a relay's end of a connection.
type relayConn struct {
	net.Conn
	muted atomic.Bool
}

func (c *relayConn) Write(b []byte) (int, error) {
	if c.muted.Load() {
		return len(b), nil
	}
	return c.Conn.Write(b)
}

func newTestRelays(t *testing.T, names ...string) *testRelays {
	t.Helper()
	r := &testRelays{servers: map[string]*relay.Server{}, conns: map[string][]*relayConn{}}
	for _, name := range names {
		s, err := relay.NewServer(nil)
		must(t, err)
		r.servers[name] = s
	}
	return r
}

// client returns a running Client of the node with an ID, when it is connected.
func (r *testRelays) client(t *testing.T, id string) *relay.Client {
	t.Helper()
	var serving sync.WaitGroup
	c := relay.NewClient(relay.ClientConfig{
		Relays: func() (names []string) {
			r.mu.Lock()
			defer r.mu.Unlock()
			for name := range r.servers {
				names = append(names, name)
			}
			slices.Sort(names)
			return names
		},
		Dial: func(_ context.Context, name string) (relay.Conn, error) {
			r.mu.Lock()
			defer r.mu.Unlock()
			s := r.servers[name]
			if s == nil {
				return relay.Conn{}, net.ErrClosed
			}
			own, other := net.Pipe()
			its := &relayConn{Conn: other}
			r.conns[name] = append(r.conns[name], its)
			serving.Go(func() { _ = s.Serve(its, id) })
			return relay.Conn{Conn: own, Relay: name}, nil
		},
	})
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- c.Run(ctx) }()
	t.Cleanup(func() {
		cancel()
		must(t, <-done)
		serving.Wait()
	})
	waitFor(t, "connections to relays", func() bool { return len(c.Links()) == len(r.servers) })
	return c
}

// mute makes a relay pass nothing on, while its connections stay open.
func (r *testRelays) mute(name string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, c := range r.conns[name] {
		c.muted.Store(true)
	}
}

// kill ends a relay and its connections.
func (r *testRelays) kill(name string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.servers, name)
	for _, c := range r.conns[name] {
		_ = c.Close()
	}
}

func waitFor(t *testing.T, what string, done func() bool) {
	t.Helper()
	for end := time.Now().Add(time.Minute); !done(); time.Sleep(time.Millisecond) {
		if time.Now().After(end) {
			t.Fatalf("no %s after a minute", what)
		}
	}
}

// relayedNodes returns two nodes on an in-memory network that know each other and have relays. nats stand before them.
func relayedNodes(t *testing.T, relays *testRelays, nats ...*meshtest.NAT) (*meshtest.Network, []*node) {
	t.Helper()
	network, nodes := meshtest.NewNetwork(), make([]*node, 2)
	for i := range nodes {
		at, id := netip.AddrPortFrom(netip.AddrFrom4([4]byte{10, 0, byte(i), 1}), 51820), fmt.Sprint("node", i)
		bind := network.Bind(at)
		if i < len(nats) {
			bind.Behind(nats[i])
		}
		key, err := NewKey()
		must(t, err)
		n := &node{key: key, tun: tuntest.NewChannelTUN(), addr: netip.AddrFrom4([4]byte{100, 127, 0, byte(i + 1)})}
		n.log = &lockedBuffer{}
		n.Mesh, err = New(Config{
			Key: key, Listen: at, Device: n.tun.TUN(), Bind: bind, Logger: n.logger(), Relays: relays.client(t, id),
		})
		must(t, err)
		nodes[i] = n
	}
	return network, nodes
}

// meet makes the nodes peers, and runs them.
func meet(t *testing.T, nodes []*node, more ...Peer) {
	t.Helper()
	for i, n := range nodes {
		other := nodes[1-i]
		p := other.peer(other.cfg.Listen)
		p.Node = fmt.Sprint("node", 1-i)
		must(t, n.SetPeers(append([]Peer{p}, more...)))
		n.run(t)
	}
}

// relayUsed returns the relay by which a node reaches its only peer; empty: it reaches it directly.
func (n *node) relayUsed() string { return n.Peers()[0].Relay }

// TestRelayWithoutUDP: two nodes between which no UDP passes reach each other at once. When it does pass they use it,
// and when it ends without a word they do without it again. No packet is lost for long, and none while UDP begins.
func TestRelayWithoutUDP(t *testing.T) { bubbletest.Test(t, testRelayWithoutUDP) }

func testRelayWithoutUDP(t *testing.T) {
	relays := newTestRelays(t, "relay")
	network, n := relayedNodes(t, relays)
	var open atomic.Bool
	network.Filter(func(netip.AddrPort, netip.AddrPort, []byte) bool { return open.Load() })
	meet(t, n)
	expect(t, n[0], n[1], udp4(n[0].addr, n[1].addr, "\xff\xff\xff\xff"))
	expect(t, n[1], n[0], udp4(n[1].addr, n[0].addr, "\xff\xff\xff\xff"))
	for i, x := range n {
		if got := x.relayUsed(); got != "relay" {
			t.Fatalf("node %d uses %q\n%s", i, got, x.log)
		}
	}

	var arrived atomic.Int64
	stop, lost := make(chan struct{}), make(chan int, 2)
	for i := range n {
		go func() {
			sent, got := stream(n[i], n[1-i], &arrived, stop)
			lost <- sent - got
		}()
	}
	open.Store(true)
	waitFor(t, "direct path", func() bool { return n[0].relayUsed() == "" && n[1].relayUsed() == "" })
	before := arrived.Load()
	waitFor(t, "packet on it", func() bool { return arrived.Load() > before+100 })
	close(stop)
	a, b := <-lost, <-lost
	if a+b > 0 {
		t.Errorf("%d and %d packets were lost when the nodes began to use UDP", a, b)
	}

	open.Store(false)
	stop = make(chan struct{})
	for i := range n {
		go func() {
			sent, got := stream(n[i], n[1-i], &arrived, stop)
			lost <- sent - got
		}()
	}
	waitFor(t, "use of the relay", func() bool { return n[0].relayUsed() != "" && n[1].relayUsed() != "" })
	before = arrived.Load()
	waitFor(t, "packet through it", func() bool { return arrived.Load() > before+100 })
	close(stop)
	<-lost
	<-lost
}

// FuzzPathMessages: whatever a peer sends is read as it was written, or refused.
func FuzzPathMessages(f *testing.F) {
	a := netip.MustParseAddrPort("[2001:db8::1]:5")
	f.Add(pong{path: 1, sentAt: 2, sent: 3, large: true, received: 4, seen: a}.encode())
	f.Add(candidates{a, netip.MustParseAddrPort("192.0.2.1:6")}.encode())
	f.Add(moved{avoid: time.Second}.encode())
	f.Fuzz(func(t *testing.T, b []byte) {
		if m, ok := decodeMoved(b); ok {
			if again, _ := decodeMoved(m.encode()); again != m || m.avoid > lastPenalty {
				t.Errorf("%+v, then %+v", m, again)
			}
		}
		if p, ok := decodePong(b); ok {
			if again, _ := decodePong(p.encode()); again != p {
				t.Errorf("%+v, then %+v", p, again)
			}
		}
		if c := decodeCandidates(b); !slices.Equal(c, decodeCandidates(c.encode())) || len(c) > maxCandidates {
			t.Errorf("%v, then %v", c, decodeCandidates(c.encode()))
		}
	})
}
