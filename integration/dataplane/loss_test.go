package dataplane

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"net"
	"net/netip"
	"testing"

	"github.com/meshswarm/meshswarm/mesh/meshtest"
)

var (
	lossSeeds = flag.Int("seeds", 4, "runs of TestLoss")
	lossFirst = flag.Uint64("seed", 1, "first seed of TestLoss")
)

// TestLoss: no connection that ends in a node's own stack stands still when packets are lost, between the nodes and on
// the tasks' links. The seed decides which packets in their order, but that order varies. TestStackUnderLoss in package
// netstack has runs that can be repeated exactly, and slow readers.
func TestLoss(t *testing.T) {
	t.Parallel()
	for i := range uint64(*lossSeeds) {
		seed := *lossFirst + i
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			w := newWorld(t, 2)
			near, far := w.nodes[0], w.nodes[1]
			client, server := w.client(far), w.server(near)
			s := &streams{w: w}
			s.dialPublished(near, 1)
			s.dialPublished(far, 1)
			s.dial(client, outsideAddr, 1)
			s.dialPeer(far, near)
			s.greet()
			w.net.Faults(meshtest.Faults{Drop: 0.05, Seed: seed})
			client.Lose(0.05, 2*seed)
			server.Lose(0.05, 2*seed+1)
			s.round(nothing)
			s.end()
		})
	}
}

// greet exchanges a byte on each stream. Before that, a published port may still be dialling its task, and it gives up
// if several attempts are lost.
func (s *streams) greet() {
	s.w.t.Helper()
	for _, k := range s.conns {
		if err := (&stream{conn: k.conn, payload: []byte{0}}).roundTrip(s.w.senders); err != nil {
			s.w.t.Fatalf("%s, before any loss: %v", k.name, err)
		}
	}
}

// dialPeer opens a stream between two nodes themselves, like one that copies an image.
func (s *streams) dialPeer(from, to *node) {
	s.w.t.Helper()
	at := netip.AddrPortFrom(to.self, 80)
	l, err := to.ListenPeers(at.Port(), 1)
	if err != nil {
		s.w.t.Fatal(err)
	}
	s.w.echo(l)
	s.open(fmt.Sprintf("%s → %s", from.self, to.self), 1, func(ctx context.Context) (net.Conn, error) {
		return from.DialPeer(ctx, at)
	})
}

// outsideAddr is where tasks connect to for the server outside.
var outsideAddr = netip.MustParseAddr("198.51.100.1")

// outside takes all connections that leave the overlay network to one server on this host's loopback.
type outside struct{ server net.Addr }

func newOutside(w *world) *outside {
	w.t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		w.t.Fatal(err)
	}
	w.echo(l)
	return &outside{server: l.Addr()}
}

func (o *outside) DialContext(ctx context.Context, network string, _ netip.AddrPort) (net.Conn, error) {
	return (&net.Dialer{}).DialContext(ctx, network, o.server.String())
}

func (o *outside) ListenPacket(context.Context, string) (net.PacketConn, error) {
	return nil, errors.ErrUnsupported
}
