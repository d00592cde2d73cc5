package mesh

import (
	"context"
	"net/netip"
	"testing"
	"time"

	"golang.zx2c4.com/wireguard/tai64n"

	"github.com/meshswarm/meshswarm/mesh/meshtest"
)

func TestHandshakeTimesNeverGoBack(t *testing.T) {
	t.Parallel()
	now := time.Now().Add(time.Second)
	c := newHandshakeClock(func() time.Time { return now }, now.Add(-time.Second))
	last := c.stamp()
	wg := tai64n.Now()
	if (wg.After(last) && time.Now().Before(now.Add(-stampStep))) || !c.last.Before(now.Add(1)) {
		t.Errorf("with a right clock: %v, and WireGuard has %v", last, wg)
	}
	ctx, cancel := context.WithCancel(t.Context())
	var kept time.Time
	c.keep(ctx, func(at time.Time) { kept = at; cancel() })
	for i, step := range []time.Duration{0, keepEvery, -30 * time.Minute, time.Second} {
		now = now.Add(step)
		if i == 3 {
			c = newHandshakeClock(c.now, kept) // a restart
		}
		next := c.stamp()
		if !next.After(last) {
			t.Errorf("step %d: %v after %v", i, next, last)
		}
		last = next
	}
}

// A node restarts with a clock that is half an hour behind that of its last handshake. Its peer sends it nothing.
func TestRestartWithClockBehind(t *testing.T) {
	t.Parallel()
	network := meshtest.NewNetwork()
	atA, atB := netip.MustParseAddrPort("192.0.2.1:4789"), netip.MustParseAddrPort("192.0.2.2:4789")
	b := newNode(t, 2, atB, network.Bind(atB))
	b.run(t)
	var key Key
	kept := make(chan time.Time, 100)
	kept <- time.Now().Add(30 * time.Minute)
	for _, start := range []string{"first", "second"} {
		t.Run(start, func(t *testing.T) {
			a := newNode(t, 1, atA, network.Bind(atA))
			if start == "first" {
				key = a.key
			}
			a.key = key
			var err error
			a.Mesh, err = New(Config{
				Key: key, Listen: atA, Device: a.cfg.Device, Bind: a.cfg.Bind,
				KeptTime: <-kept, KeepTime: func(at time.Time) { kept <- at },
			})
			must(t, err)
			a.run(t)
			must(t, b.SetPeers([]Peer{a.peer(netip.AddrPort{})}))
			must(t, a.SetPeers([]Peer{b.peer(atB)}))
			expect(t, a, b, udp4(a.addr, b.addr, start))
		})
	}
}
