package mesh

import (
	"net/netip"
	"sync"
	"testing"
	"time"

	wg "golang.zx2c4.com/wireguard/device"

	"github.com/meshswarm/meshswarm/internal/testing/bubbletest"
)

// TestSessionAfterLostInitiations: the first initiation is lost when two nodes learn of each other at different
// moments. WireGuard alone would send it again after five seconds.
func TestSessionAfterLostInitiations(t *testing.T) {
	bubbletest.Test(t, testSessionAfterLostInitiations)
}

func testSessionAfterLostInitiations(t *testing.T) {
	// The nodes were never peers: an earlier initiation with the same timestamp would make the next one a replay.
	network, n, _, addrs := strangers(t, 2)
	var mu sync.Mutex
	initiations := map[netip.AddrPort]int{}
	network.Filter(func(from, _ netip.AddrPort, b []byte) bool {
		mu.Lock()
		defer mu.Unlock()
		if len(b) == 0 || b[0] != wg.MessageInitiationType {
			return true
		}
		initiations[from]++
		return initiations[from] > 1
	})
	start := time.Now()
	for i, x := range n {
		must(t, x.SetPeers([]Peer{n[1-i].peer(addrs[1-i])}))
	}
	connected := func(n *node) bool { return !n.Peers()[0].LastHandshake.IsZero() }
	waitFor(t, "session", func() bool { return connected(n[0]) && connected(n[1]) })
	if d := time.Since(start); d == 0 || d > time.Second {
		t.Errorf("the nodes have a session after %s", d)
	}
	expect(t, n[0], n[1], udp4(n[0].addr, n[1].addr, "there"))
	expect(t, n[1], n[0], udp4(n[1].addr, n[0].addr, "back"))
}
