package dataplane

import (
	"context"
	"net"
	"net/netip"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/meshswarm/meshswarm/internal/testing/bubbletest"
	"github.com/meshswarm/meshswarm/state"
)

// TestProber has a mesh that notices the loss of a node only when a packet goes there.
func TestProber(t *testing.T) {
	bubbletest.Test(t, func(t *testing.T) {
		node, removed := netip.MustParseAddr("10.0.0.1"), netip.MustParseAddr("10.0.0.2")
		var up, reached atomic.Bool
		var probes atomic.Int32
		p := &prober{
			nodes: func() map[string]state.AssignedNode {
				return map[string]state.AssignedNode{"node": {Mesh: state.MeshIdentity{Addr: node}}}
			},
			reachable: func(a netip.Addr) bool { return a == node && reached.Load() },
			dial: func(context.Context, netip.AddrPort) (net.Conn, error) {
				probes.Add(1)
				reached.Store(up.Load())
				return nil, net.ErrClosed
			},
		}
		ctx, retire := context.WithCancel(t.Context())
		go p.run(ctx)
		after := func(seconds time.Duration, want bool, what string) {
			t.Helper()
			<-time.After(seconds * time.Second)
			synctest.Wait()
			if p.answers(node) != want {
				t.Errorf("%s: it answers: %v", what, !want)
			}
		}
		up.Store(true)
		after(1, true, "a new agent has no session yet")
		after(60, true, "it has one")
		if probes.Load() != 1 || p.answers(removed) {
			t.Errorf("%d probes for one question; a removed node answers: %v", probes.Load(), p.answers(removed))
		}
		up.Store(false)
		after(8, true, "a short pause")
		after(3, false, "a long one")
		up.Store(true)
		after(1, true, "it is back")
		up.Store(false)
		after(60, false, "it is lost again")
		retire()
		after(1, true, "a retired agent cannot know")
	})
}
