package discovery

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"slices"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/meshswarm/meshswarm/agent/rpc"
	"github.com/meshswarm/meshswarm/internal/testing/bubbletest"
	"github.com/meshswarm/meshswarm/raft/rafttest"
	"github.com/meshswarm/meshswarm/state"
)

// meshEnd is a connection whose other end has an address in the mesh.
type meshEnd struct {
	net.Conn
	from netip.Addr
}

func (c meshEnd) RemoteAddr() net.Addr { return net.TCPAddrFromAddrPort(netip.AddrPortFrom(c.from, 1)) }

// meshPort takes the connections to a node.
type meshPort struct {
	conns chan net.Conn
	done  chan struct{}
}

func (p meshPort) Accept() (net.Conn, error) {
	select {
	case c := <-p.conns:
		return c, nil
	case <-p.done:
		return nil, net.ErrClosed
	}
}
func (p meshPort) Close() error { close(p.done); return nil }
func (meshPort) Addr() net.Addr { return &net.TCPAddr{} }

// Two managers with new addresses find each other through a node that both know, and that node learns the addresses,
// too. Reports about nodes that were not managers are ignored.
func TestGossip(t *testing.T) {
	bubbletest.Test(t, func(t *testing.T) {
		nodes := map[string]state.AssignedNode{}
		ports := map[netip.Addr]meshPort{}
		for i, id := range []string{"a", "b", "worker", "liar"} {
			n := state.AssignedNode{ID: id}
			n.Mesh.Addr = netip.AddrFrom4([4]byte{100, 127, 0, byte(i + 1)})
			if i < 2 {
				n.ControlAddr = "10.0.0.1:2377"
			}
			nodes[id], ports[n.Mesh.Addr] = n, meshPort{make(chan net.Conn), make(chan struct{})}
		}
		start := func(ctx context.Context, g *errgroup.Group, id, control string, knows ...string) *Gossip {
			self := nodes[id].Mesh.Addr
			b := &Gossip{
				NodeID: id, Listen: func() (net.Listener, error) { return ports[self], nil },
				Dial: func(ctx context.Context, to netip.AddrPort) (net.Conn, error) {
					if !slices.ContainsFunc(knows, func(k string) bool { return nodes[k].Mesh.Addr == to.Addr() }) {
						return nil, net.ErrClosed
					}
					near, far := net.Pipe()
					select {
					case ports[to.Addr()].conns <- meshEnd{far, self}:
						return near, nil
					case <-ctx.Done():
						return nil, ctx.Err()
					}
				},
				Nodes:       func() map[string]state.AssignedNode { return nodes },
				ControlAddr: func() string { return control },
				Leaderless:  func() bool { return true }, Log: rpc.NewLogLimiter(slog.New(slog.DiscardHandler)),
			}
			g.Go(func() error { return b.Run(ctx) })
			return b
		}
		ctx, cancel := context.WithCancel(t.Context())
		g, ctx := errgroup.WithContext(ctx)
		worker := start(ctx, g, "worker", "")
		a := start(ctx, g, "a", "10.0.9.1:2377", "worker")
		b := start(ctx, g, "b", "10.0.9.2:2377", "worker")
		start(ctx, g, "liar", "10.0.9.9:2377", "worker")
		for what, x := range map[string]struct {
			at   *Gossip
			want []string
		}{
			"a": {a, []string{"10.0.9.2:2377"}}, "b": {b, []string{"10.0.9.1:2377"}},
			"the worker": {worker, []string{"10.0.9.1:2377", "10.0.9.2:2377"}},
		} {
			rafttest.Eventually(t, what+" hears of the managers", func() error {
				if got := x.at.Managers(); !slices.Equal(got, x.want) {
					return fmt.Errorf("it has heard of %v", got)
				}
				return nil
			})
		}
		cancel()
		if err := g.Wait(); err != nil {
			t.Error(err)
		}
	})
}

// Nodes that lie about where a manager is add addresses to try, a few, and take none away.
func TestLiesAboutManagers(t *testing.T) {
	b := &Gossip{NodeID: "self", Log: rpc.NewLogLimiter(slog.New(slog.DiscardHandler)),
		Nodes: func() map[string]state.AssignedNode {
			return map[string]state.AssignedNode{"m": {ID: "m", ControlAddr: "10.0.0.1:2377"}, "w": {ID: "w"}}
		}}
	b.learn("m", managerAddrs{"m": "10.0.9.1:2377"})
	for i := range 100 {
		b.learn(fmt.Sprint(i), managerAddrs{
			"m": fmt.Sprintf("10.0.1.%d:2377", i), "w": "10.0.2.1:2377", "self": "10.0.2.2:2377", "x": "10.0.2.3:2377",
		})
	}
	if got := b.Managers(); !slices.Contains(got, "10.0.9.1:2377") || len(got) > maxSources {
		t.Errorf("it tries %v", got)
	}
	if got := b.addrs(); len(got) != 1 || got["m"] != "10.0.9.1:2377" {
		t.Errorf("it tells others %v", got)
	}
}

// A caller that sends nothing does not delay the node's stop.
func TestGossipStopsWithSilentCaller(t *testing.T) {
	bubbletest.Test(t, func(t *testing.T) {
		port := meshPort{make(chan net.Conn), make(chan struct{})}
		g := &Gossip{Listen: func() (net.Listener, error) { return port, nil }}
		ctx, cancel := context.WithCancel(t.Context())
		ended := make(chan error, 1)
		go func() { ended <- g.Run(ctx) }()
		near, far := net.Pipe()
		defer near.Close()
		port.conns <- far
		began := time.Now()
		cancel()
		err := <-ended
		if took := time.Since(began); err != nil || took > 0 {
			t.Errorf("Run returned %v after %v", err, took)
		}
	})
}
