package netstack

import (
	"context"
	"net/netip"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/internal/testing/polltest"
	"github.com/meshswarm/meshswarm/netstack/netstacktest"
	"github.com/meshswarm/meshswarm/netstack/packet"
)

// talk sends a packet to the task every 20 ms until stop is called, and counts them. paused reports whether there was a
// pause, on a busy machine, in which the task was idle.
func talk(t *testing.T, l *Link, ip []byte) (sent *atomic.Int32, paused func() bool, stop func()) {
	t.Helper()
	sent = new(atomic.Int32)
	var mu sync.Mutex
	last, longest := time.Now(), time.Duration(0)
	paused = func() bool {
		mu.Lock()
		defer mu.Unlock()
		return max(longest, time.Since(last)) >= idleFor
	}
	ctx, cancel := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	wg.Go(func() {
		tick := time.NewTicker(20 * time.Millisecond)
		defer tick.Stop()
		for ctx.Err() == nil {
			begin := time.Now()
			if p, ok := packet.Copy(ip); ok {
				l.write(&p)
				p.Release()
				sent.Add(1)
			}
			mu.Lock()
			last, longest = begin, max(longest, time.Since(last))
			mu.Unlock()
			select {
			case <-tick.C:
			case <-ctx.Done():
			}
		}
	})
	return sent, paused, func() { cancel(); wg.Wait() }
}

func TestWaitIdle(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		packet []byte
		counts bool
	}{
		"datagrams":           {netstacktest.Datagram("10.0.16.9:40000", "10.0.16.3:53", []byte("q")), true},
		"datagrams, IPv6":     {netstacktest.Datagram("[fd00:16::9]:40000", "[fd00:16::3]:53", []byte("q")), true},
		"answers to the task": {netstacktest.Datagram("10.0.16.9:53", "10.0.16.3:40000", []byte("a")), false},
		"TCP":                 {netstacktest.Segment("10.0.16.9:40000", "10.0.16.3:80", 1, 1, packet.ACK, nil), false},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			n := newWholeNode(t, node1)
			n.set(vipTables(on(3)))
			n.task(t, TUN, "10.0.16.3", "fd00:16::3")
			addrs := []netip.Addr{addr("10.0.16.3"), addr("fd00:16::3"), addr("10.0.16.77")}
			// idle reports whether the task counts as idle while it gets packets. It tries again if they had a pause.
			idle := func(tcp, want bool) bool {
				patience := 3 * idleFor
				if want {
					patience = time.Minute
				}
				for {
					sent, paused, stop := talk(t, n.fabric.link(addrs[0]), tt.packet)
					polltest.Until(t, "a packet", func() bool { return sent.Load() > 0 })
					ctx, cancel := context.WithTimeout(t.Context(), patience)
					err := n.WaitIdle(ctx, addrs, tcp, true)
					unsure := !want && err == nil && paused()
					cancel()
					stop()
					if !unsure {
						return err == nil
					}
				}
			}
			if got := idle(false, !tt.counts); got == tt.counts {
				t.Errorf("idle while it gets packets: %v", got)
			}
			if name == "TCP" && idle(true, false) {
				t.Error("idle while it gets TCP segments")
			}
			begin := time.Now()
			if err := n.WaitIdle(t.Context(), addrs, true, true); err != nil || time.Since(begin) < idleFor {
				t.Errorf("idle after %v: %v", time.Since(begin), err)
			}
			if w := n.fabric.link(addrs[0]).idle.waiting.Load(); w != 0 {
				t.Errorf("%d calls are still waiting", w)
			}
		})
	}
}
