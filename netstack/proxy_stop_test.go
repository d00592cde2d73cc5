package netstack

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"sync/atomic"
	"testing"
	"time"

	"gvisor.dev/gvisor/pkg/tcpip"

	"github.com/meshswarm/meshswarm/internal/budget"
	"github.com/meshswarm/meshswarm/netstack/netstacktest"
	"github.com/meshswarm/meshswarm/netstack/packet"
)

// pausedEgress calls pause between a successful dial and its return.
type pausedEgress struct {
	Egress
	pause func()
}

func (o pausedEgress) DialContext(ctx context.Context, network string, to netip.AddrPort) (net.Conn, error) {
	c, err := o.Egress.DialContext(context.WithoutCancel(ctx), network, to)
	o.pause()
	return c, err
}

// A flow can begin its handshake with the task after the stopping proxy has aborted the stack's endpoints.
func TestEgressStopsBeforeHandshake(t *testing.T) {
	tests := map[string]struct {
		to      string
		pauseIn func(e *egressProxy, pause func())
	}{
		"outside": {"203.0.113.9:80", func(e *egressProxy, pause func()) {
			e.outside = newPortShares(pausedEgress{Egress: e.outside.outside, pause: pause})
		}},
		"site": {"10.1.0.1:443", func(e *egressProxy, pause func()) {
			var calls atomic.Int32
			current := e.tables
			e.tables = func() *tables {
				if calls.Add(1) == 2 { // the first call is that of handleTCP
					pause()
				}
				return current()
			}
		}},
	}
	for name, tt := range tests {
		t.Run(name, func(t *testing.T) {
			n, _, _, _ := egressWorld(t)
			tabs := egressTables()
			tabs.SitePorts = map[uint16]func(net.Conn){443: func(c net.Conn) { _ = c.Close() }}
			n.set(tabs)
			run := n.proxy.live.Load()
			// The proxy does not know this listener, so only the abort of all endpoints ends its Accept.
			witness, err := run.ip.listenTCP(netip.MustParseAddrPort("10.1.0.1:7777"))
			if err != nil {
				t.Fatal(err)
			}
			paused := make(chan struct{})
			tt.pauseIn(run.egress, func() {
				close(paused)
				_, _ = witness.Accept()
			})

			// No task has the address, so the SYN-ACK gets no answer.
			n.inject(netstacktest.Segment("10.1.0.77:4000", tt.to, 1, 0, packet.SYN, nil))
			<-paused
			n.stop() // fails the test if it takes too long
		})
	}
}

// Other packages dial with contexts of their own. Such a dial can begin when the stack has aborted its endpoints, and
// is about to wait for them.
func TestStackClosesDuringDial(t *testing.T) {
	link := &stackLink{}
	link.SetMTU(DefaultMTU)
	ip, err := newIPStack(tcpip.NewStdClock(), link, budget.ForMemory(0))
	if err != nil {
		t.Fatal(err)
	}
	defer ip.close()
	link.out = func([]packet.Packet) { ip.closing.Store(true) } // gets the SYN
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()

	_, err = ip.dialTCP(ctx, netip.MustParseAddrPort("10.1.0.1:0"), netip.MustParseAddrPort("10.1.0.77:80"))
	if !errors.Is(err, net.ErrClosed) {
		t.Errorf("got %v, want %v", err, net.ErrClosed)
	}
	if left := ip.RegisteredEndpoints(); len(left) > 0 {
		t.Errorf("%d endpoints are left", len(left))
	}
}
